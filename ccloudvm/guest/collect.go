package guest

import (
	"archive/tar"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"strings"
)

// collectScript archives the contents of a directory, or else one file, following a link to either.
const collectScript = `[ -e "$1" ] || { echo "the guest has no $1 (wildcards are not expanded)" >&2; exit 1; }
[ ! -d "$1" ] || exec tar --create --hard-dereference --directory "$1" .
cd -- "$(dirname -- "$1")" && exec tar --create --dereference --transform='s,.*,file,' -- "$(basename -- "$1")"`

// Skipped counts the links, special files and .git directories that [Client.Collect] did not copy.
type Skipped struct {
	Count int
	First string // relative to the source
}

// Collect copies a file or a directory of an untrusted guest to the path target within root. source
// is relative to dir. It copies only regular files and directories, and follows no link on the
// host, where the guest may have made one through a mount. It leaves out each .git, whose
// configuration and hooks the host's git would run.
func (c *Client) Collect(ctx context.Context, dir, source string, root *os.Root, target string) (Skipped, error) {
	var skipped Skipped
	reader, writer := io.Pipe()
	placed := make(chan error, 1)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		err := placeAll(reader, root, target, path.Base(source), &skipped)
		if placed <- err; err != nil {
			cancel()
		}
		_, _ = io.Copy(io.Discard, reader) // the archive's padding
	}()
	var stderr Tail
	err := c.Run(ctx, Command{Argv: []string{"sh", "-c", collectScript, "collect", source}, Dir: dir, Stdout: writer, Stderr: &stderr})
	writer.Close()
	err = cmp.Or(<-placed, stderr.explain(err))
	return skipped, err
}

// placeAll unpacks the archive of collectScript. As with cp, a single file goes into a target that
// is a directory, under the name base.
func placeAll(r io.Reader, root *os.Root, target, base string, skipped *Skipped) error {
	t := tar.NewReader(r)
	for {
		h, err := t.Next()
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		name := "."
		if h.Name != "file" {
			name = path.Clean(h.Name)
		} else if info, err := root.Lstat(target); err == nil && info.IsDir() {
			name = base
		}
		placed := path.Join(target, path.Clean("/"+name))
		switch folded := strings.ToLower(path.Clean("/" + name)); { // some file systems ignore case
		case strings.Contains(folded, "/.git/"): // its directory is counted
		case h.Typeflag == tar.TypeDir && path.Base(folded) != ".git":
			err = inDirectory(root, placed, func(*os.Root) error { return nil })
		case h.Typeflag == tar.TypeReg && path.Base(folded) != ".git":
			err = inDirectory(root, path.Dir(placed), func(dir *os.Root) error { return replace(dir, path.Base(placed), t, h.FileInfo().Mode()&0o755|0o600) })
		default:
			skipped.Count, skipped.First = skipped.Count+1, cmp.Or(skipped.First, name)
		}
		if err != nil {
			return fmt.Errorf("write %q: %w", placed, err)
		}
	}
}

// inDirectory calls work in a directory below root, which it creates if necessary. It refuses every
// link on the way, also one that stays within root.
func inDirectory(root *os.Root, name string, work func(*os.Root) error) error {
	if name == "." || name == "" {
		return work(root)
	}
	first, rest, _ := strings.Cut(name, "/")
	if err := root.Mkdir(first, 0o777); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	linked := fmt.Errorf("%q is a link or a file on the host; remove it, or choose another target", first)
	before, err := root.Lstat(first)
	if err != nil || !before.IsDir() {
		return cmp.Or(err, linked)
	}
	below, err := root.OpenRoot(first)
	if err != nil {
		return err
	}
	defer below.Close()
	if opened, err := below.Stat("."); err != nil || !os.SameFile(before, opened) {
		return cmp.Or(err, linked)
	}
	return inDirectory(below, rest, work)
}

// replace puts a whole file in the place of whatever has its name, unless that is a directory.
func replace(dir *os.Root, name string, content io.Reader, mode fs.FileMode) error {
	temporary := ".copy-" + rand.Text()
	file, err := dir.OpenFile(temporary, os.O_CREATE|os.O_EXCL|os.O_WRONLY, mode)
	if err != nil {
		return err
	}
	defer dir.Remove(temporary)
	_, err = io.Copy(file, content)
	if err := cmp.Or(err, file.Close()); err != nil {
		return err
	}
	return dir.Rename(temporary, name)
}
