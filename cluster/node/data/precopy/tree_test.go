package precopy

import (
	"context"
	"errors"
	"maps"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/internal/diskspace"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestTreeKeepsEverythingAndTouchesNothingElse(t *testing.T) {
	parent := t.TempDir()
	source, target := directories(t, parent)
	fillWithEverything(t, source)
	outside := t.TempDir()
	require.NoError(t, errors.Join(
		unix.Mknod(source+"/null", unix.S_IFCHR|0o640, int(unix.Mkdev(1, 3))),
		os.Symlink(outside, source+"/out"),
		os.Symlink(outside, target+linksSuffix),
		os.Mkdir(target, 0o700),
	))
	before := describe(t, outside)
	opened, err := os.Open(source)
	require.NoError(t, err)
	defer opened.Close()
	require.NoError(t, Tree(t.Context(), procPath(fd(opened))+"/.", target))
	wantSame(t, source, target)
	for _, name := range []string{"/null", "/d/socket", "/sparse"} {
		want, _ := statAt(unix.AT_FDCWD, source+name)
		if got, err := statAt(unix.AT_FDCWD, target+name); err != nil || got.Mode != want.Mode || got.Rdev != want.Rdev || allocated(got) > 1<<20 {
			t.Errorf("%s: %+v, %v; want %+v", name, got, err, want)
		}
	}
	if beside, _ := os.ReadDir(parent); len(beside) != 3 || !maps.Equal(before, describe(t, outside)) {
		t.Errorf("it wrote outside the target: %v, %v", beside, describe(t, outside))
	}
	if err := Tree(t.Context(), source+"/out", t.TempDir()); err == nil {
		t.Error("it followed a source that is a link")
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := Tree(ctx, source, t.TempDir()); !errors.Is(err, context.Canceled) {
		t.Errorf("after a cancellation: %v", err)
	}
}

// With the source's label, containers could not use a volume.
func TestTreeKeepsTheTargetsLabel(t *testing.T) {
	require.Root(t)
	const label = "system_u:object_r:tmp_t:s0\x00"
	source, target := t.TempDir(), t.TempDir()
	require.NoError(t, unix.Setxattr(source, selinuxLabel, []byte("system_u:object_r:var_lib_t:s0\x00"), 0))
	require.NoError(t, unix.Setxattr(target, selinuxLabel, []byte(label), 0))
	require.NoError(t, Tree(t.Context(), source, target))
	got := make([]byte, len(label))
	if _, err := unix.Getxattr(target, selinuxLabel, got); err != nil || string(got) != label {
		t.Errorf("the label is %q: %v", got, err)
	}
}

func TestTreeToAFileSystemWithoutAttributes(t *testing.T) {
	source, _ := directories(t, t.TempDir())
	plain := t.TempDir()
	require.NoError(t, unix.Mount("none", plain, "ramfs", 0, ""))
	defer unix.Unmount(plain, unix.MNT_DETACH)
	require.NoError(t, unix.Setxattr(source, "user.note", []byte("x"), 0))
	require.NoError(t, Tree(t.Context(), source, plain+"/first"))
	require.NoError(t, unix.Setxattr(source, "system.posix_acl_access", []byte(acl), 0))
	if err := Tree(t.Context(), source, plain+"/second"); !errors.Is(err, unix.EOPNOTSUPP) {
		t.Errorf("an ACL was lost: %v", err)
	}
}

func TestTreeUsesReflinks(t *testing.T) {
	source, target := directories(t, require.Reflinks(t))
	require.NoError(t, errors.Join(os.WriteFile(source+"/file", make([]byte, 8<<20), 0o600), Flush(source)))
	before, _ := diskspace.Of(source)
	require.NoError(t, Tree(t.Context(), source, target))
	wantSame(t, source, target)
	if after, err := diskspace.Of(source); err != nil || after.Used-before.Used > 1<<20 {
		t.Errorf("it took %d bytes: %v", after.Used-before.Used, err)
	}
}
