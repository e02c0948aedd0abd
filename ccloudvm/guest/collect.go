package guest

import (
	"archive/tar"
	"cmp"
	"context"
	"io"
	"os"
	"path"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/internal/untar"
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
	return untar.Extract(root, tar.NewReader(r), untar.Options{Edit: func(h *tar.Header) (bool, error) {
		name := "."
		if h.Name != "file" {
			name = path.Clean(h.Name)
		} else if info, err := root.Lstat(target); err == nil && info.IsDir() {
			name = base
		}
		switch folded := strings.ToLower(path.Clean("/" + name)); { // some file systems ignore case
		case strings.Contains(folded, "/.git/"): // its directory is counted
			return false, nil
		case path.Base(folded) == ".git", h.Typeflag != tar.TypeDir && h.Typeflag != tar.TypeReg:
			skipped.Count, skipped.First = skipped.Count+1, cmp.Or(skipped.First, name)
			return false, nil
		case h.Typeflag == tar.TypeDir:
			h.Mode = 0o777
		default:
			h.Mode = h.Mode&0o755 | 0o600
		}
		h.Name, h.ModTime = path.Join(target, path.Clean("/"+name)), time.Time{}
		return true, nil
	}})
}
