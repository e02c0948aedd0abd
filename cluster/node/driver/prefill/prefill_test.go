package prefill

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/ciaocloud/ciao/internal/require"
)

// volume makes an empty one, in a directory of its own.
func volume(t *testing.T) string {
	t.Helper()
	directory := filepath.Join(t.TempDir(), "files")
	if err := os.Mkdir(directory, 0o755); err != nil {
		t.Fatal(err)
	}
	return directory
}

func names(t *testing.T, directory string) string {
	t.Helper()
	entries, err := os.ReadDir(directory)
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, entry := range entries {
		names = append(names, entry.Name())
	}
	return strings.Join(names, " ")
}

func write(t *testing.T, name string) {
	t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o755), os.WriteFile(name, nil, 0o644)); err != nil {
		t.Fatal(err)
	}
}

func TestFill(t *testing.T) {
	me := User{UID: os.Getuid(), GID: os.Getgid()}
	for name, test := range map[string]struct {
		before  string // a file that is there, beside the volume or in it
		copying func(into string) error
		err     error
		want    string
	}{
		"empty":                    {want: "a b"},
		"after a killed launcher":  {before: "../files.new-1/half", want: "a b"},
		"written to":               {before: "mine", want: "mine"},
		"written to by its tenant": {before: ".new-1", want: ".new-1"},
		"a copy that fails":        {copying: func(string) error { return os.ErrClosed }, err: os.ErrClosed},
		"written to meanwhile": {copying: func(into string) error {
			return os.WriteFile(filepath.Join(into, "../files/mine"), nil, 0o644)
		}, want: "mine"},
	} {
		t.Run(name, func(t *testing.T) {
			to := volume(t)
			if test.before != "" {
				write(t, filepath.Join(to, test.before))
			}
			err := Fill(to, me, func(into string) (bool, error) {
				write(t, filepath.Join(into, "a"))
				write(t, filepath.Join(into, "b"))
				if test.copying != nil {
					return true, test.copying(into)
				}
				return true, os.Chmod(into, 0o700)
			})
			if got := names(t, to); !errors.Is(err, test.err) || got != test.want {
				t.Errorf("it has %q, %v, want %q, %v", got, err, test.want, test.err)
			}
			if left := names(t, filepath.Dir(to)); left != "files" {
				t.Errorf("left beside it: %s", left)
			}
			if info, err := os.Stat(to); err != nil || test.want == "a b" && info.Mode().Perm() != 0o700 {
				t.Errorf("its mode is %v, %v, not that of the image's directory", info.Mode(), err)
			}
		})
	}
}

func TestFillGivesToUser(t *testing.T) {
	require.Root(t)
	volume := volume(t)
	nothing := func(string) (bool, error) { return false, nil }
	if err := Fill(volume, User{UID: 472, GID: 10}, nothing); err != nil {
		t.Fatal(err)
	}
	info, err := os.Stat(volume)
	if err != nil {
		t.Fatal(err)
	}
	if owner := info.Sys().(*syscall.Stat_t); owner.Uid != 472 || owner.Gid != 10 {
		t.Errorf("it belongs to %d:%d", owner.Uid, owner.Gid)
	}
}

func TestMayWrite(t *testing.T) {
	for _, test := range []struct {
		user User
		mode os.FileMode
		want bool
	}{
		{User{UID: 0}, 0, true},
		{User{UID: 5, GID: 5}, 0o755, true},
		{User{UID: 6, GID: 6}, 0o755, false},
		{User{UID: 6, GID: 7}, 0o775, true},
		{User{UID: 6, GID: 6, Groups: []int{7}}, 0o775, true},
		{User{UID: 6, GID: 6}, 0o777 | os.ModeSticky, true},
		{User{UID: 5, GID: 7}, 0o577, false},
	} {
		if got := mayWrite(test.user, 5, 7, test.mode); got != test.want {
			t.Errorf("%+v may write to %o of 5:7: %t, want %t", test.user, test.mode, got, test.want)
		}
	}
}
