package container

import (
	"archive/tar"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"slices"
	"strings"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/filecopy"
	"github.com/ciaocloud/ciao/cluster/node/driver"
)

// Archives pass through a temporary file in both directions. The engine locks a container while it
// copies, so a slow user would block its stop. It also overwrites files in place, so it must not
// see an incomplete archive.

var _ driver.Copier = (*Driver)(nil)

// CopyOut implements driver.Copier.
func (d *Driver) CopyOut(ctx context.Context, id string, c driver.Copy, archive io.Writer) error {
	found, release, err := d.toCopy(ctx, id)
	if err != nil {
		return err
	}
	defer release()
	checkVisible := d.visibility(ctx, found, false)
	source := path.Clean(c.Path)
	if c.FollowLink || filecopy.WantsDirectory(c.Path) {
		var directory bool
		if source, directory, err = d.look(ctx, found.ID, source); err != nil {
			return err
		}
		if !directory && filecopy.WantsDirectory(c.Path) {
			return fmt.Errorf("%w: the source %q is not a directory", cluster.ErrInvalid, c.Path)
		}
	}
	if err := checkVisible(source); err != nil {
		return err
	}
	file, err := d.spools.spool(c, func(w io.Writer) error {
		ctx, cancel := context.WithTimeout(ctx, loadCall)
		defer cancel()
		content, _, err := d.engine().CopyFromContainer(ctx, found.ID, source)
		if err != nil {
			return pathError(c.Path, err)
		}
		defer content.Close()
		tree, err := filecopy.Open(content, false, c.Skipped)
		if err != nil {
			return err
		}
		tree.Rename(filecopy.Name(c.Path))
		return tree.Rewrite(w, nil)
	})
	if err != nil {
		return driver.Classify(err)
	}
	defer file.Close()
	_, err = io.Copy(archive, file)
	return err
}

// CopyIn implements driver.Copier.
func (d *Driver) CopyIn(ctx context.Context, id string, c driver.Copy, archive io.Reader) error {
	found, release, err := d.toCopy(ctx, id)
	if err != nil {
		return err
	}
	defer release()
	checkVisible := d.visibility(ctx, found, true)
	user, err := d.userOf(ctx, found)
	if err != nil {
		return err
	}
	entries, err := filecopy.Open(archive, c.Extract, c.Skipped)
	if err != nil {
		return err
	}
	look := func(name string) (string, bool, error) { return d.look(ctx, found.ID, name) }
	directory, err := entries.Place(c.Path, look)
	if err != nil {
		return err
	}
	if err := checkVisible(directory); err != nil {
		return err
	}
	added := "" // the last new directory; nothing below it exists
	file, err := d.spools.spool(c, func(w io.Writer) error {
		return entries.Rewrite(w, func(h *tar.Header) (keep bool, err error) {
			if err := checkVisible(path.Dir(path.Join(directory, h.Name))); err != nil {
				return false, err
			}
			if !filecopy.HasSavedOwner(h) {
				h.Uid, h.Gid = user.UID, user.GID
			}
			if h.Typeflag != tar.TypeDir || strings.HasPrefix(h.Name, added+"/") {
				return true, nil
			}
			// The engine would change the owner and mode of an existing directory.
			_, exists, err := look(path.Join(directory, h.Name))
			if errors.Is(err, cluster.ErrNotFound) {
				added, err = h.Name, nil
			}
			return !exists, err
		})
	})
	if err != nil {
		return driver.Classify(err)
	}
	defer file.Close()
	finishing, cancel := context.WithTimeout(d.life, loadCall) // even if the user leaves
	defer cancel()
	return pathError(c.Path, d.engine().CopyToContainer(finishing, found.ID, directory, file, container.CopyToContainerOptions{}))
}

// visibility returns a check that refuses a path in a file system that only the running container
// has. The engine would use the directory that is hidden beneath it. For writing, it also
// refuses host mounts, whose files ciao never changes.
func (d *Driver) visibility(ctx context.Context, found container.InspectResponse, writing bool) func(name string) error {
	protected := slices.DeleteFunc(slices.Clone(found.HostConfig.Mounts), func(m mount.Mount) bool { return !writing || !isHostMount(m) })
	links := d.linksIn(found.ID)
	resolve := func(name string) string {
		if len(found.HostConfig.Tmpfs)+len(protected) == 0 {
			return name
		}
		return links.resolve(ctx, absolute(name))
	}
	return func(name string) error {
		// depth is the length of a mount's target if name is in it; the innermost is the longest.
		depth := func(target string) int {
			if target = resolve(target); strings.HasPrefix(resolve(name)+"/", target+"/") {
				return len(target)
			}
			return 0
		}
		inMemory, mounted := max(depth("/dev"), depth("/proc"), depth("/sys")), 0
		for target := range found.HostConfig.Tmpfs {
			inMemory = max(inMemory, depth(target))
		}
		for _, m := range found.Mounts {
			if m.Type != mount.TypeTmpfs {
				mounted = max(mounted, depth(absolute(m.Destination)))
			}
		}
		if inMemory > mounted {
			return fmt.Errorf("%w: %q is in a file system in memory, which `ciao cp` cannot reach in a container; use `ciao exec` with cat or tar", cluster.ErrInvalid, name)
		}
		if mounted > 0 && slices.ContainsFunc(protected, func(m mount.Mount) bool { return depth(m.Target) == mounted }) {
			return fmt.Errorf("%w: %q is in a granted directory of the node, which ciao never changes; write there with `ciao exec` and cat or tar", cluster.ErrInvalid, name)
		}
		return classify("copy files", links.err)
	}
}

// toCopy finds the container, and stages its subpaths until release is called.
func (d *Driver) toCopy(ctx context.Context, id string) (found container.InspectResponse, release func(), err error) {
	if err := d.ready(ctx); err != nil {
		return found, nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, quickCall)
	defer cancel()
	switch found, err = d.engine().ContainerInspect(ctx, d.name(id)); {
	case cerrdefs.IsNotFound(err):
		return found, nil, fmt.Errorf("%w: the node does not have the instance's container; start the instance first", cluster.ErrNotFound)
	case err != nil:
		return found, nil, classify("copy files", err)
	case isHooked(found) && !d.ports.Exists(): // the engine would say that every file is missing
		return found, nil, errHookLost
	}
	if release, err = stageSubpaths(ctx, id, found); err != nil {
		return found, nil, err
	}
	if err := checkReadable(ctx, d.connection, found); err != nil {
		release()
		return found, nil, err
	}
	return found, release, nil
}

// look is a filecopy.Look in a container.
func (d *Driver) look(ctx context.Context, containerID, name string) (target string, directory bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, quickCall)
	defer cancel()
	target = path.Clean(name)
	about, err := d.engine().ContainerStatPath(ctx, containerID, target)
	if err == nil && about.Mode&os.ModeSymlink != 0 {
		target = about.LinkTarget // the engine has followed all links
		about, err = d.engine().ContainerStatPath(ctx, containerID, target)
	}
	// The answer to a HEAD request has no message. A file in place of a parent is the usual cause.
	if cerrdefs.IsInternal(err) && target != "/" {
		if _, isDirectory, failure := d.look(ctx, containerID, path.Dir(target)); !isDirectory {
			return "", false, cmp.Or(failure, noSuchFile(name))
		}
	}
	return target, about.Mode.IsDir(), pathError(name, err)
}

func noSuchFile(name string) error {
	return fmt.Errorf("%w: %q: no such file or directory", cluster.ErrNotFound, name)
}

// pathError classifies the problems of a path, most of which the engine calls internal errors.
func pathError(name string, err error) error {
	switch {
	case err == nil:
		return nil
	case cerrdefs.IsNotFound(err), strings.HasSuffix(err.Error(), "not a directory"):
		return noSuchFile(name)
	case strings.Contains(err.Error(), "read-only"):
		return cluster.WithCause(fmt.Errorf("%w: %q: read-only file system", cluster.ErrPermission, name), cluster.CauseReadOnly)
	case strings.Contains(err.Error(), "resource busy"):
		return fmt.Errorf("%w: %q: a mounted file, such as /etc/hosts, cannot be replaced; change it with `ciao exec`", cluster.ErrInvalid, name)
	case strings.Contains(err.Error(), "cannot overwrite"):
		return cluster.WithCause(fmt.Errorf("%w: %q: %w", cluster.ErrInvalid, name, err), cluster.CauseInTheWay)
	}
	return classify(fmt.Sprintf("copy %q", name), err)
}
