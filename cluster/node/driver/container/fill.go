package container

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/moby/sys/user"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/prefill"
	"github.com/ciaocloud/ciao/cluster/node/driver/subpath"
	"github.com/ciaocloud/ciao/cluster/node/storage/xattr"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// filledIn returns the fingerprints of a container's writable volumes. They were filled before it
// was created, so one that is empty now was emptied by its user.
func filledIn(found container.InspectResponse) (filled []string) {
	for _, m := range attachedTo(found) {
		if !m.ReadOnly {
			filled = append(filled, fingerprint(m))
		}
	}
	return filled
}

// emptyVolumes returns the instance's volumes that need filling. It omits those that were filled
// for its previous container.
func emptyVolumes(instance driver.Instance, filled []string) (volumes []driver.Volume, err error) {
	for _, v := range instance.Volumes {
		empty, err := prefill.Empty(v.Place.Directory)
		if err != nil {
			return nil, fmt.Errorf("volume %s: %w: %w", v.Name, cluster.ErrUnavailable, err)
		}
		had := slices.Contains(filled, fingerprint(mount.Mount{Source: v.Place.Directory, Target: v.Target}))
		if empty && !had && prefill.Wanted(v) {
			volumes = append(volumes, v)
		}
	}
	return volumes, nil
}

// fill copies into empty volumes what they are about to cover, so that a new volume hides no file,
// and lets the container's user write there. The engine does that only for its own volumes.
func (d *Driver) fill(ctx context.Context, probe container.InspectResponse, instance driver.Instance, volumes []driver.Volume, mounts mountPlan, progress func(step, message string)) error {
	if len(volumes) == 0 {
		return nil
	}
	as, err := d.userOf(ctx, probe)
	if err != nil {
		return err
	}
	if instance.Spec.OneOff != nil { // it may run as another user than its service, which must stay the owner
		as = prefill.User{}
	}
	// An inner volume is filled from the outer one, so that comes first.
	sorting.Sort(volumes, func(a, b driver.Volume) int {
		return strings.Compare(mounts.resolve(a.Target), mounts.resolve(b.Target))
	})
	for _, v := range volumes {
		progress("volume", "filling volume "+v.Name)
		err := prefill.FillVolume(ctx, v, as, func(into string) (bool, error) {
			if found, err := copyFromOuter(ctx, instance, mounts, v.Target, into); found {
				return true, err
			}
			if found, err := d.extract(ctx, probe.ID, v.Target, into); err != nil || !found {
				return found, err
			}
			return true, driver.Classify(copyAttributes(ctx, probe, mounts, v.Target, into))
		})
		if err != nil {
			return fmt.Errorf("volume %s: %w", v.Name, err)
		}
	}
	return nil
}

// copyFromOuter copies what an outer attached volume has at a target, if it has anything. It
// follows no link out of that volume. A shared volume is never copied, because another instance
// may be writing to it, and neither is a host mount.
func copyFromOuter(ctx context.Context, instance driver.Instance, mounts mountPlan, target, into string) (found bool, err error) {
	outer, inside := mounts.beneath(target)
	if outer.Type != mount.TypeBind || isHostMount(outer) {
		return false, nil
	}
	for _, v := range instance.Volumes {
		if subpath.Source(instance.ID, v) == outer.Source {
			if v.Shared {
				return false, nil
			}
			outer.Source, inside = v.Place.Directory, path.Join(v.Subpath, inside)
			break
		}
	}
	root, err := os.OpenRoot(outer.Source)
	if err != nil {
		return true, err
	}
	defer root.Close()
	directory, err := root.OpenFile(inside, os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if err != nil {
		return false, nil
	}
	defer directory.Close()
	if _, err := directory.Readdirnames(1); err == io.EOF {
		return false, nil
	}
	return true, prefill.Copy(ctx, fmt.Sprintf("/proc/self/fd/%d/.", directory.Fd()), into)
}

// userOf is the user of a container, by the files of its image.
func (d *Driver) userOf(ctx context.Context, found container.InspectResponse) (prefill.User, error) {
	if found.Config.User == "" {
		return prefill.User{}, nil
	}
	users, err := d.read(ctx, found.ID, "/etc/passwd")
	groups, failed := d.read(ctx, found.ID, "/etc/group")
	if err := errors.Join(err, failed); err != nil {
		return prefill.User{}, err
	}
	as, err := user.GetExecUser(found.Config.User, nil, bytes.NewReader(users), bytes.NewReader(groups))
	if err != nil {
		return prefill.User{}, unknownUser(found.Config.User)
	}
	return prefill.User{UID: as.Uid, GID: as.Gid, Groups: as.Sgids}, nil
}

// content reads a path in a container as an archive; nil if there is nothing.
func (d *Driver) content(ctx context.Context, id, path string) (io.ReadCloser, os.FileMode, error) {
	for {
		content, about, err := d.engine().CopyFromContainer(ctx, id, path)
		if cerrdefs.IsNotFound(err) || err != nil && strings.HasSuffix(err.Error(), "not a directory") {
			return nil, 0, nil
		}
		if err != nil {
			return nil, 0, classify("read "+path+" of the image", err)
		}
		if about.Mode&os.ModeSymlink == 0 || about.LinkTarget == "" || about.LinkTarget == path {
			return content, about.Mode, nil
		}
		content.Close()
		path = about.LinkTarget // the engine has followed all links
	}
}

// maxAccounts bounds a file of users or groups, which is read into memory.
const maxAccounts = 1 << 20

func (d *Driver) read(ctx context.Context, id, path string) ([]byte, error) {
	content, mode, err := d.content(ctx, id, path)
	if err != nil || content == nil {
		return nil, err
	}
	defer content.Close()
	archive := tar.NewReader(content)
	if _, err := archive.Next(); err != nil || !mode.IsRegular() {
		return nil, err
	}
	return io.ReadAll(io.LimitReader(archive, maxAccounts))
}

// extract copies a directory out of a container. tar(1) writes nothing outside the target.
func (d *Driver) extract(ctx context.Context, id, path, into string) (found bool, err error) {
	content, mode, err := d.content(ctx, id, path)
	if err != nil || content == nil {
		return false, err
	}
	defer content.Close()
	if !mode.IsDir() {
		return false, nil
	}
	command := exec.CommandContext(ctx, "tar", "--extract", "--preserve-permissions", "--numeric-owner", "--directory", into,
		// names in the archive begin with the directory's name; links keep their targets
		"--transform", "flags=rhS;s,^[^/]*,.,")
	command.Args = append(command.Args, xattr.TarOptions(true)...)
	command.Stdin = content
	return true, prefill.Run(ctx, command)
}

// copyAttributes gives the extracted files of a target the extended attributes of their originals
// in VOLUME directories. The engine's archives include only file capabilities.
func copyAttributes(ctx context.Context, probe container.InspectResponse, mounts mountPlan, target, into string) error {
	sources := map[string]string{} // by their path in the container
	for _, m := range probe.Mounts {
		if m.Type == mount.TypeVolume && exists(m.Source) { // else the engine is on another machine
			sources[mounts.resolve(absolute(m.Destination))] = m.Source
		}
	}
	if len(sources) == 0 {
		return nil
	}
	return filepath.WalkDir(into, func(file string, entry fs.DirEntry, err error) error {
		if errors.Is(err, syscall.ENAMETOOLONG) {
			return nil // tar uses relative names, so it reaches a little deeper
		}
		if err != nil || ctx.Err() != nil || !entry.IsDir() && !entry.Type().IsRegular() {
			return errors.Join(err, context.Cause(ctx))
		}
		name := mounts.resolve(target) + strings.TrimPrefix(file, into)
		for above := name; above != "/"; above = path.Dir(above) {
			if source, found := sources[above]; found {
				return copyAttributesOf(source, "."+strings.TrimPrefix(name, above), file)
			}
		}
		return nil
	})
}

// copyAttributesOf copies the extended attributes of one file below source. It follows no link out
// of the source, and opens no device or pipe.
func copyAttributesOf(source, name, to string) error {
	root, err := os.OpenRoot(source)
	if err != nil {
		return err
	}
	defer root.Close()
	if info, err := root.Lstat(name); err != nil || !info.IsDir() && !info.Mode().IsRegular() {
		return nil // the file came from another mount
	}
	original, err := root.Open(name)
	if err != nil {
		return err
	}
	defer original.Close()
	return xattr.Copy(original, to)
}
