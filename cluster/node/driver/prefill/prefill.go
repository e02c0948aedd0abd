// Package prefill fills an empty volume with what an image has at the volume's target, as Docker
// does for named volumes. A volume is filled whole or not at all, and one with any content is left
// alone. Start reading at [Fill].
package prefill

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/data/precopy"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/internal/child"
)

// making is the part of a temporary name between the volume's name and a random number. The new
// content is made beside the volume, where its tenant does not see it.
const making = ".new-"

// User is the user that an instance runs as.
type User struct {
	UID, GID int
	Groups   []int
}

// Empty says whether a volume is empty.
func Empty(volume string) (bool, error) {
	entries, err := os.ReadDir(volume)
	return len(entries) == 0, err
}

// Wanted reports whether FillVolume may change a volume that is empty.
func Wanted(v driver.Volume) bool { return v.Subpath == "" && !(v.ReadOnly && v.NoCopy) }

// FillVolume fills a volume with Fill or, if it is shared, with FillShared. The user of a read-only
// mount gets no permission to write.
func FillVolume(ctx context.Context, v driver.Volume, user User, copying func(into string) (found bool, err error)) error {
	if v.NoCopy {
		copying = func(string) (bool, error) { return false, nil }
	}
	if v.ReadOnly {
		user = User{}
	}
	switch {
	case !v.Shared:
		return Fill(v.Place.Directory, user, copying)
	case v.ReadOnly: // a reader without files leaves the owner and mode to the first writer
		return FillShared(ctx, v.Place.Directory, user, func(into string) (bool, error) {
			_, err := copying(into)
			return false, err
		})
	}
	return FillShared(ctx, v.Place.Directory, user, copying)
}

// Fill fills an empty volume. copying puts what the image has into a directory, sets its
// own owner and mode, and says whether the image has anything there; without that the volume keeps
// its own. Then the user gets permission to write.
func Fill(volume string, user User, copying func(into string) (found bool, err error)) error {
	if empty, err := Empty(volume); err != nil || !empty {
		return err
	}
	into, found, err := stage(volume, copying)
	defer os.RemoveAll(into)
	if err != nil {
		return err
	}
	if !found {
		return admit(volume, user)
	}
	if err := admit(into, user); err != nil {
		return err
	}
	if err := precopy.Flush(into); err != nil {
		return err
	}
	// os.Rename replaces no directory; the kernel replaces an empty one
	err = unix.Rename(into, volume)
	if errors.Is(err, unix.ENOTEMPTY) || errors.Is(err, unix.EEXIST) {
		return nil // somebody has written to it in the meantime
	}
	return err
}

// stage makes the copy in a new directory beside the volume, which the caller removes.
func stage(volume string, copying func(into string) (bool, error)) (into string, found bool, err error) {
	if err := removeUnfinished(volume); err != nil {
		return "", false, err
	}
	if into, err = os.MkdirTemp(filepath.Dir(volume), filepath.Base(volume)+making); err != nil {
		return "", false, err
	}
	if err := errors.Join(os.Chmod(into, 0o755), copyLabel(volume, into)); err != nil {
		return into, false, err
	}
	found, err = copying(into)
	return into, found, err
}

// removeUnfinished removes what an interrupted Fill left. A program that still copies into it
// fails.
func removeUnfinished(volume string) error {
	entries, err := os.ReadDir(filepath.Dir(volume))
	for _, entry := range entries {
		if strings.HasPrefix(entry.Name(), filepath.Base(volume)+making) {
			err = errors.Join(err, os.RemoveAll(filepath.Join(filepath.Dir(volume), entry.Name())))
		}
	}
	return err
}

// copyLabel gives a directory the volume's SELinux label, so that containers can use it.
func copyLabel(volume, into string) error {
	const name = "security.selinux"
	label := make([]byte, 4096)
	size, err := unix.Lgetxattr(volume, name, label)
	if err != nil {
		return nil // SELinux is not active
	}
	return unix.Lsetxattr(into, name, label[:size], 0)
}

// admit makes a user who cannot write to a volume its owner.
func admit(volume string, user User) error {
	info, err := os.Stat(volume)
	if err != nil {
		return err
	}
	owner := info.Sys().(*syscall.Stat_t)
	if mayWrite(user, int(owner.Uid), int(owner.Gid), info.Mode()) {
		return nil
	}
	return os.Chown(volume, user.UID, user.GID)
}

// mayWrite is the kernel's rule for creating files in a directory (path_resolution(7)).
func mayWrite(user User, owner, group int, mode os.FileMode) bool {
	const write = 0o3 // write and search
	allowed := mode & write
	member := user.GID == group || slices.Contains(user.Groups, group)
	switch {
	case user.UID == 0:
		return true
	case user.UID == owner:
		allowed = mode >> 6 & write
	case member:
		allowed = mode >> 3 & write
	}
	return allowed == write
}

// Copy copies a directory with [precopy.Tree], and classifies its errors for the launcher.
func Copy(ctx context.Context, from, into string) error {
	return classify(ctx, precopy.Tree(ctx, from, into))
}

// Run runs a program that unpacks an archive, and classifies its errors for the launcher.
func Run(ctx context.Context, command *exec.Cmd) error {
	return classify(ctx, child.Run(ctx, command, nil))
}

func classify(ctx context.Context, err error) error {
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case child.DiskFull(err):
		return fmt.Errorf("%w: the volume's disk is full; free some space there, or grow the volume if it is in Ceph", cluster.ErrNoCapacity)
	}
	first, _, _ := strings.Cut(err.Error(), "\n")
	return fmt.Errorf("%w: cannot copy the image's files: %s", cluster.ErrUnavailable, first)
}
