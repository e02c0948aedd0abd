package process

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/imagearchive"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/runc"
	"github.com/ciaocloud/ciao/cluster/node/storage/xattr"
	"github.com/ciaocloud/ciao/internal/child"
)

// places are the directories of an empty root.
var places = []string{"/dev", "/etc", "/home", "/opt", "/proc", "/run", "/sys", "/tmp", "/var/tmp"}

// makeRoot makes the root directory, whole or not at all. An existing one is kept.
func (d *Driver) makeRoot(ctx context.Context, c carrier, instance driver.Instance, progress func(step, message string)) error {
	root, unfinished := c.File("root"), c.File("root.new")
	if c.Has("root") {
		return nil
	}
	fill := empty
	if name := instance.Spec.Image; name != "" {
		if instance.Image == nil {
			return fmt.Errorf("%w: there is no image %s; `ciao create image %s --file FILE` uploads a tar archive of a file system", cluster.ErrNotFound, name, name)
		}
		progress("unpack", "unpacking the image "+name)
		fill = func(root string) error { return unpack(ctx, *instance.Image, root) }
	}
	err := errors.Join(os.RemoveAll(unfinished), os.Mkdir(unfinished, 0o755))
	if err == nil {
		err = fill(unfinished)
	}
	if err == nil {
		err = os.Rename(unfinished, root)
	}
	return cluster.Wrap(err, "make the root directory of instance %s", c.ID)
}

// empty makes the root directory of a process without an image. The node's programs are mounted
// into it at each start.
func empty(root string) error {
	for _, place := range places {
		if err := os.MkdirAll(root+place, 0o755); err != nil {
			return err
		}
	}
	// writable for any user, because mounts take over the mode
	for _, shared := range []string{"/var/tmp", "/home", "/tmp", "/run"} {
		if err := os.Chmod(root+shared, os.ModeSticky|0o777); err != nil {
			return err
		}
	}
	for _, program := range runc.SystemPaths() {
		target, err := os.Readlink(program)
		if err != nil {
			continue // it is a directory, or missing
		}
		if err := os.Symlink(target, root+program); err != nil {
			return err
		}
	}
	return nil
}

// unpack fills the root directory from an archive. tar(1) writes nothing outside it.
func unpack(ctx context.Context, image driver.Image, root string) error {
	if !image.Format.Suits(cluster.KindProcess) {
		return fmt.Errorf("%w: image %s is of format %s; a process needs a tar archive", cluster.ErrInvalid, image.Name, image.Format)
	}
	file, err := os.Open(image.Path)
	if err != nil {
		return err
	}
	defer file.Close()
	layered, err := imagearchive.OpenUpload(ctx, file, image.Format)
	if err != nil {
		return fmt.Errorf("image %s: %w", image.Name, err)
	}
	var words strings.Builder
	extract := func(archive io.Reader) error {
		command := exec.CommandContext(ctx, "tar", "--extract", "--preserve-permissions", "--numeric-owner", "--file", "-", "--directory", root)
		// The kernel refuses to run a program whose capabilities the process may not have.
		command.Args = append(command.Args, xattr.TarOptions(false)...)
		defer child.Tie(command)()
		command.Stdin, command.Stderr = archive, &words
		return command.Run()
	}
	if layered == nil {
		err = extract(file)
	} else {
		err = imagearchive.Pipe(func(w io.Writer) error { return layered.WriteFiles(ctx, w) }, extract)
	}
	if err != nil {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		class := cluster.ErrInvalid
		if strings.Contains(words.String(), "No space left") {
			class = cluster.ErrNoCapacity
		}
		first, _, _ := strings.Cut(strings.TrimSpace(words.String()), "\n")
		return fmt.Errorf("%w: cannot unpack image %s: %s (%w)", class, image.Name, first, err)
	}
	inside, err := os.OpenRoot(root) // the archive may have links in these places
	if err != nil {
		return err
	}
	defer inside.Close()
	for _, place := range []string{"dev", "proc", "sys", "etc"} { // the runtime needs these
		if err := inside.MkdirAll(place, 0o755); err != nil {
			return fmt.Errorf("%w: image %s does not hold a root directory: %w", cluster.ErrInvalid, image.Name, err)
		}
	}
	return nil
}
