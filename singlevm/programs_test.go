package singlevm

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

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
