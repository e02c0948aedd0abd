//go:build unix

package supply

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/config/machine"
	"github.com/ciaocloud/ciao/cluster/internal/foldersync"
	"github.com/ciaocloud/ciao/internal/require"
)

var ample = limits{100, 4 << 20}

// packed lists the entries of a source's archive.
func packed(t *testing.T, source string) (lines []string, found *tree) {
	found, err := scan(t.Context(), machine.Local(), source, true, ample)
	require.NoError(t, err)
	var out bytes.Buffer
	_, err = found.pack(t.Context(), &out, noMeter{})
	require.NoError(t, err)
	for r := tar.NewReader(&out); ; {
		h, err := r.Next()
		if err != nil {
			return lines, found
		}
		if h.Uid != os.Getuid() || h.Uname != "" {
			t.Errorf("%s belongs to %d %q", h.Name, h.Uid, h.Uname)
		}
		lines = append(lines, strings.TrimSpace(fmt.Sprintln(h.Name, h.FileInfo().Mode(), h.Size, h.Linkname)))
	}
}

func TestOpenFileDoesNotChangeAReadOnlyFolder(t *testing.T) {
	root := t.TempDir()
	for _, name := range []string{"a.sql", ".a.sql.swp", "d/.#a.sql"} {
		write(t, root+"/"+name, "x")
	}
	found, err := scan(t.Context(), machine.Local(), root, false, ample)
	if require.NoError(t, err); found.bytes != 1 {
		t.Errorf("the folder has %v", found.entries)
	}
}

func TestPack(t *testing.T) {
	root, outside := t.TempDir(), t.TempDir()
	secret := write(t, outside+"/secret", "secret")
	require.NoError(t, errors.Join(
		os.Chmod(write(t, root+"/run", "x"), 0o711),
		os.Chmod(secret, 0o600),
		os.Mkdir(root+"/empty", 0o700),
		os.Chmod(root, 0o750|fs.ModeSetgid),
		os.Symlink(outside, root+"/out"),
		os.Symlink(root, outside+"/folder"),
		os.Symlink(secret, outside+"/file"),
		syscall.Mkfifo(root+"/pipe", 0o600)))
	got, found := packed(t, outside+"/folder")
	want := []string{". dgrwxr-x--- 0", "empty drwx------ 0", "out Lrwxrwxrwx 0 " + outside, "run -rwx--x--x 1"}
	if !slices.Equal(got, want) || len(found.skipped) != 1 || found.settled {
		t.Errorf("got %q, want %q; skipped %q, settled %t", got, want, found.skipped, found.settled)
	}
	if got, _ := packed(t, outside+"/file"); !slices.Equal(got, []string{"file -rw------- 6"}) {
		t.Errorf("a file gives %q", got)
	}
	for _, most := range []limits{{3, 100}, {100, 0}} {
		if _, err := scan(t.Context(), machine.Local(), root, true, most); !errors.Is(err, cluster.ErrTooLarge) {
			t.Errorf("with the limits %v: %v", most, err)
		}
	}
	if _, err := scan(t.Context(), machine.Local(), root+"/pipe", true, ample); !errors.Is(err, cluster.ErrInvalid) {
		t.Errorf("a pipe gives %v", err)
	}
}

func TestHashIsCachedUntilMetadataChanges(t *testing.T) {
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	s, root := &Supply{options: Options{Meter: noMeter{}}}, t.TempDir()
	name := write(t, root+"/large", strings.Repeat("x", 1<<20))
	_, first := packed(t, root)
	first.settled = true
	sum, err := s.hashOf(t.Context(), first)
	require.NoError(t, errors.Join(err, os.Remove(name)))
	if again, err := s.hashOf(t.Context(), first); again != sum {
		t.Errorf("the files were read again: %v", err)
	}
	_, second := packed(t, root)
	if next, err := s.hashOf(t.Context(), second); next == sum || err != nil {
		t.Errorf("the hash is still %s, %v", next, err)
	}
}

func TestAsMounted(t *testing.T) {
	for _, c := range []struct {
		system     string
		writable   bool
		mode, want int64
		uid        int
	}{
		{"linux", true, 0o600, 0o600, 501},
		{"darwin", true, 0o600, 0o666, 0},
		{"darwin", false, 0o700, 0o755, 0},
		{"windows", false, 0o666, 0o755, 0},
		{"windows", true, 0o666, 0o777, 0},
	} {
		h := &tar.Header{Mode: c.mode, Uid: 501}
		if asMounted(h, c.system, c.writable); h.Mode != c.want || h.Uid != c.uid {
			t.Errorf("%+v gives mode %o and owner %d", c, h.Mode, h.Uid)
		}
	}
}

func TestOldFilesCountAsSentOnlyWithoutARecord(t *testing.T) {
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	created := time.Unix(1000, 5e8)
	old, filled := created.Add(-time.Hour), api.Volume{ID: "a", Image: "upload", Created: created}
	sent := SentTo(machine.Local(), filled)
	if !sent.Has(foldersync.Version{1}, old) || sent.Has(foldersync.Version{1}, created.Truncate(time.Second)) {
		t.Error("without a record, exactly the files from before the volume must count")
	}
	if restored := (api.Volume{ID: "b", Created: created}); SentTo(machine.Local(), restored).Has(foldersync.Version{1}, old) {
		t.Error("the old files of a restored volume count")
	}
	SentTo(machine.Local(), filled).Add([]foldersync.Version{fillRecorded, {2}})
	if sent.Reread(); sent.Has(foldersync.Version{1}, old) || !sent.Has(foldersync.Version{2}, created) {
		t.Error("with a record, exactly the recorded files must count")
	}
}
