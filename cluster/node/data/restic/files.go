package restic

import (
	"archive/tar"
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/filecopy"
	"github.com/ciaocloud/ciao/cluster/node/data/sandbox"
	"github.com/ciaocloud/ciao/cluster/node/storage/usage"
)

const (
	smallFile       = 8 << 20
	maxDepth        = 2048    // of a path
	maxSpecialNames = 1 << 20 // bytes, in one directory
)

// Files is a directory of an untrusted snapshot. It implements filecopy.Volume.
type Files struct {
	Repository *Repository
	ID         string
	Root       string // the directory's absolute path in the snapshot
	// Scratch is a private directory for small files, which the caller removes. Without one,
	// such a file takes two runs of restic.
	Scratch string

	fetched filecopy.Directory // where Find restored its last result; empty if it did not
}

// Find implements filecopy.Volume.
func (f *Files) Find(ctx context.Context, name string, entry func(*tar.Header)) (found *tar.Header, err error) {
	if err := checkID(f.ID); err != nil {
		return nil, err
	}
	if f.fetched = ""; entry == nil {
		if found, err = f.fetch(ctx, name); found != nil || err != nil {
			return found, err
		}
	}
	// With the root as a second argument, restic also prints each directory on the way.
	err = f.list(ctx, func(h *tar.Header) error {
		switch {
		case h.Name == name, h.Typeflag == tar.TypeSymlink && filecopy.Within(name, h.Name):
			found = h
		case entry != nil && path.Dir(h.Name) == name:
			entry(h)
		}
		return nil
	}, f.Root, f.path(name))
	if err == nil && found != nil && found.Typeflag == tar.TypeSymlink {
		found.Linkname, err = f.target(ctx, found.Name)
	}
	return found, err
}

func (f *Files) path(name string) string { return path.Join(f.Root, name) }

// fetch tries to restore one small file, or a directory without its entries. That takes one run of
// restic instead of two (`ls` and `dump`), and decodes no neighbouring directories. If it returns
// nil without an error, the caller falls back to those two commands.
func (f *Files) fetch(ctx context.Context, name string) (*tar.Header, error) {
	if f.Scratch == "" || strings.ContainsAny(name, `\*?[`) {
		return nil, nil
	}
	target, err := os.MkdirTemp(f.Scratch, "")
	if err != nil {
		return nil, nil
	}
	complained := false
	err = f.Repository.run(ctx, command{
		args:    []string{"restore", f.ID, "--target", restorePath, "--include", f.path(name), "--include", "!" + f.path(name) + "/*"},
		mounts:  []sandbox.Mount{{Source: target, Target: restorePath, Writable: true}},
		refuse:  []string{"fallocate"},
		problem: func(line []byte) bool { complained = true; return strings.Contains(string(line), " "+restorePath+"/") },
		poll: func() (bool, error) {
			if size, _ := usage.Measure(target); size.Bytes > smallFile || size.Entries > maxDepth {
				return false, cluster.ErrTooLarge
			}
			return false, nil
		},
	})
	if errors.Is(err, ErrStalled) {
		return nil, err
	}
	if restored := filecopy.Directory(target + f.Root); err == nil && !complained {
		if h, err := restored.Find(ctx, name, nil); h != nil && err == nil {
			f.fetched = restored
			return h, nil
		}
	}
	return nil, os.RemoveAll(target)
}

// list runs `restic ls`. Its headers lack the targets of links, and bytes of names that are not
// UTF-8 are replaced.
func (f *Files) list(ctx context.Context, take func(*tar.Header) error, args ...string) error {
	empty := true
	err := f.stream(ctx, append([]string{"ls", "--json", f.ID}, args...), func(output io.Reader) error {
		lines := bufio.NewScanner(output)
		for lines.Scan() {
			var node struct {
				Path, Type string
				Size       int64
				UID, GID   int
				Mode       fs.FileMode
				Mtime      time.Time
			}
			if json.Unmarshal(lines.Bytes(), &node) != nil {
				return cmp.Or(lines.Err(), errUnreadable)
			}
			h := &tar.Header{Typeflag: tar.TypeFifo, Mode: int64(node.Mode.Perm()), Uid: node.UID, Gid: node.GID, ModTime: node.Mtime}
			switch node.Type {
			case "": // the snapshot itself
				continue
			case "file":
				h.Typeflag, h.Size = tar.TypeReg, node.Size
			case "dir":
				h.Typeflag = tar.TypeDir
			case "symlink":
				h.Typeflag = tar.TypeSymlink
			}
			h.Name, empty = f.name(node.Path), false
			if err := take(h); err != nil {
				return err
			}
		}
		return lines.Err()
	})
	if err == nil && empty {
		// restic 0.14 exits with 0 if it cannot load the snapshot. `cat` reports the cause.
		return cmp.Or(f.Repository.run(ctx, command{args: []string{"cat", "snapshot", f.ID}}), errUnreadable)
	}
	return err
}

// name converts a path in the snapshot to a name in the volume.
func (f *Files) name(printed string) string {
	return path.Clean("/" + strings.TrimPrefix(path.Clean("/"+printed), f.Root))
}

var errUnreadable = fmt.Errorf("%w: it could not read all of the files; try again, and if that fails, run `ciao backup --verify`", ErrFailed)

// target returns the target of a symbolic link, which `restic ls` prints only as text.
func (f *Files) target(ctx context.Context, name string) (string, error) {
	output, err := f.Repository.read(ctx, command{args: []string{"ls", "--quiet", "--long", f.ID, f.path(name)}}, 1)
	_, target, found := strings.Cut(string(output), " "+f.path(name)+" -> ")
	if err == nil && !found {
		err = errUnreadable
	}
	return strings.TrimSuffix(target, "\n"), err
}

// Walk implements filecopy.Volume.
func (f *Files) Walk(ctx context.Context, top tar.Header, visit filecopy.Visit) error {
	switch {
	case top.Typeflag == tar.TypeDir:
		return f.walkDirectory(ctx, top, visit)
	case top.Typeflag != tar.TypeReg:
		return visit(top, nil)
	case f.fetched != "":
		return f.fetched.Walk(ctx, top, visit)
	}
	return f.stream(ctx, []string{"dump", f.ID, f.path(top.Name)}, func(content io.Reader) error { return visit(top, content) })
}

// walkDirectory checks restic's archive against a listing. restic 0.14 ends an archive early, and
// exits with 0, if it cannot load a directory. All versions archive the special files of the top
// directory as empty regular ones, and omit the others silently.
func (f *Files) walkDirectory(ctx context.Context, top tar.Header, visit filecopy.Visit) error {
	missing, specials, room := 0, map[string]bool{}, maxSpecialNames
	err := f.list(ctx, func(h *tar.Header) error {
		switch {
		case h.Name == top.Name:
			return visit(top, nil)
		case !filecopy.Within(h.Name, top.Name):
			return errUnreadable
		case h.Typeflag != tar.TypeFifo:
			missing++
			return nil
		case path.Dir(h.Name) == top.Name:
			if specials[h.Name], room = true, room-len(h.Name); room < 0 {
				return fmt.Errorf("%w: the directory has too many named pipes; use `ciao create volume --from` instead", cluster.ErrTooLarge)
			}
		}
		return visit(*h, nil)
	}, "--recursive", f.path(top.Name))
	if err != nil {
		return err
	}
	err = f.stream(ctx, []string{"dump", f.ID, f.path(top.Name)}, func(output io.Reader) error {
		archive, err := filecopy.Open(output, true, func(string) {})
		for err == nil {
			var h *tar.Header
			if h, err = archive.Next(); err == io.EOF {
				return nil
			} else if err != nil {
				return err
			}
			h.Name = f.name(h.Name)
			if !filecopy.Within(h.Name, top.Name) {
				return errUnreadable
			}
			if h.Size > 0 || !specials[string([]rune(h.Name))] {
				missing--
				err = visit(*h, archive)
			}
		}
		return err
	})
	if err == nil && missing != 0 {
		return errUnreadable
	}
	return err
}

// stream passes a command's output to read, which must consume all of it, and may be slow.
func (f *Files) stream(ctx context.Context, args []string, read func(io.Reader) error) error {
	output, input := io.Pipe()
	var blocked atomic.Bool
	c := command{args: args, poll: func() (bool, error) { return blocked.Load(), nil }}
	c.output = writerFunc(func(data []byte) (int, error) {
		blocked.Store(true)
		defer blocked.Store(false)
		return input.Write(data)
	})
	var running sync.WaitGroup
	defer running.Wait()
	defer output.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	running.Go(func() { input.CloseWithError(f.Repository.run(ctx, c)) })
	if err := read(output); err == io.EOF {
		return errUnreadable
	} else if err != nil {
		return err
	}
	if _, err := io.CopyN(io.Discard, output, 1); err != io.EOF { // waits for the exit code
		return cmp.Or(err, errUnreadable)
	}
	return nil
}
