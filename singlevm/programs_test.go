package singlevm

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/internal/require"
)

// TestOnlySealedProgramsAreLinked: what a build may write to is copied.
func TestOnlySealedProgramsAreLinked(t *testing.T) {
	require.Root(t)
	for mode, linked := range map[os.FileMode]bool{0o555: true, 0o755: false} {
		from, to := filepath.Join(t.TempDir(), "ciao"), filepath.Join(t.TempDir(), "programs", "ciao")
		require.NoError(t, errors.Join(os.WriteFile(from, []byte("program"), mode), os.Chmod(from, mode), copyProgram(from, to)))
		source, err := os.Stat(from)
		require.NoError(t, err)
		if made, err := os.Stat(to); err != nil || made.Size() != source.Size() || os.SameFile(source, made) != linked {
			t.Errorf("mode %o: %+v, %v", mode, made, err)
		}
	}
}

func TestStatusNoticesANewBuild(t *testing.T) {
	for name, c := range map[string]struct {
		text  string
		after time.Duration
		want  bool
	}{
		"a new build":               {"program 2", time.Hour, true},
		"a build without a change":  {"program 1", time.Hour, false},
		"an older installed binary": {"program 0", -time.Hour, false},
	} {
		s, err := New(Config{Directory: t.TempDir(), Programs: t.TempDir(), TimeScale: 1})
		require.NoError(t, err)
		ciao, built := s.program("ciao"), time.Now().Add(c.after)
		require.NoError(t, errors.Join(os.WriteFile(ciao, []byte("program 1"), 0o755), copyProgram(ciao, s.layout.program("ciao")),
			os.WriteFile(ciao, []byte(c.text), 0o755), os.Chtimes(ciao, built, built)))
		if got := s.outdatedNote(); strings.Contains(got, "singlevm setup") != c.want {
			t.Errorf("%s: the note is %q", name, got)
		}
	}
}
