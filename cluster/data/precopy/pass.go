package precopy

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
)

// maxDepth bounds the descriptors and the memory of a pass.
const maxDepth = 1000

// errChanged means that the source has changed between two system calls.
var errChanged = fmt.Errorf("%w: it changed during the pause, so something other than its instances, such as `ciao cp`, is writing to it; try again", cluster.ErrConflict)

// pass is one walk over the source.
type pass struct {
	*Copy
	ctx    context.Context
	mode   Mode
	nonce  string
	buffer []byte   // for extended attributes
	names  []string // the path of the current entry; kept after an error
	result Result
}

func (p *pass) where() string { return path.Join(append([]string{"."}, p.names...)...) }

// pathOf returns a path of the current directory's copy, for reading stamps. A path through /proc
// works at any depth, but resolving it takes half the time of a pass over unchanged files.
func (p *pass) pathOf(target *os.File) string {
	if direct := p.target + "/" + strings.Join(p.names, "/"); len(direct) < 512 {
		return direct
	}
	return procPath(fd(target))
}

// directory updates a directory's copy.
func (p *pass) directory(source, target *os.File) error {
	before, err := statAt(fd(source), ".")
	if err != nil {
		return changed(err)
	}
	targetPath := p.pathOf(target)
	// If the directory is unchanged, its copy has no extra entries. Its files may still differ.
	known, settled := stampOf(targetPath+"/.") == version(before), p.isSettled(before)
	if !known {
		_ = unix.Fremovexattr(fd(target), stampName) // it may have none
		if err := prune(source, target); err != nil {
			return err
		}
	}
	touched, depth := false, len(p.names)
	err = eachName(source, func(name string) error {
		p.names = append(p.names[:depth], name)
		wrote, err := p.entry(fd(source), fd(target), targetPath, name)
		if errors.Is(err, errChanged) && p.mode != Frozen {
			wrote, err = true, remove(fd(target), name)
		}
		touched = touched || wrote
		return err
	})
	if err != nil {
		return err
	}
	p.names = p.names[:depth]
	after, err := statAt(fd(source), ".")
	switch {
	case err != nil:
		return changed(err)
	case after.Ctim != before.Ctim && p.mode == Frozen:
		return errChanged
	case known && !touched:
		return nil
	}
	if err := p.metadata(fd(source), fd(target), fd(target), ".", before); err != nil {
		return err
	}
	if p.mode == Early && settled {
		stamp(fd(target), before) // any later change gives the source a different ctime
	}
	return nil
}

// prune removes the entries that the source no longer has. It runs before copying, to free space.
func prune(source, target *os.File) error {
	return eachName(target, func(name string) error {
		_, err := statAt(fd(source), name)
		if errors.Is(err, fs.ErrNotExist) {
			return remove(fd(target), name)
		}
		return err
	})
}

// entry updates one name of a directory, and reports whether it has written to that directory.
func (p *pass) entry(source, target int, targetPath, name string) (wrote bool, err error) {
	if p.ctx.Err() != nil {
		return false, context.Cause(p.ctx)
	}
	info, err := statAt(source, name)
	if err != nil {
		return false, changed(err)
	}
	switch kind(info) {
	case unix.S_IFDIR:
		return p.subdirectory(source, target, name)
	case unix.S_IFREG:
		p.result.Bytes += info.Size
	case unix.S_IFLNK, unix.S_IFIFO:
	default:
		if p.result.Skipped++; p.result.Example == "" {
			p.result.Example = p.where()
		}
		return true, remove(target, name)
	}
	if stampOf(targetPath+"/"+name) == version(info) {
		return false, nil
	}
	if err := remove(target, name); err != nil {
		return true, err
	}
	if p.mode == Early && !p.isSettled(info) {
		p.result.Deferred += fileWork + allocated(info)
		return true, nil
	}
	return true, p.file(source, target, name, info)
}

func (p *pass) subdirectory(source, target int, name string) (wrote bool, err error) {
	if len(p.names) > maxDepth {
		return false, fmt.Errorf("%w: directories are nested more than %d deep; remove or move them", cluster.ErrTooLarge, maxDepth)
	}
	from, err := openDirectory(source, name)
	if err != nil {
		return false, changed(err)
	}
	defer from.Close()
	to, made, err := makeDirectory(target, name)
	if err != nil {
		return true, err
	}
	defer to.Close()
	if made {
		p.result.Copied += fileWork
		if err := p.options.Room(0); err != nil {
			return true, err
		}
	}
	return made, p.directory(from, to)
}

// file copies a regular file, a symbolic link or a named pipe to a new name.
func (p *pass) file(source, target int, name string, info *unix.Stat_t) error {
	if err := p.options.Room(0); err != nil {
		return err
	}
	p.result.Copied += fileWork
	// A copy without a stamp is valid only during this pass.
	lasting := filepath.Join(p.target+linksSuffix, version(info))
	passing := lasting + "-" + p.nonce
	if info.Nlink > 1 {
		for _, earlier := range []string{lasting, passing} {
			if err := unix.Linkat(unix.AT_FDCWD, earlier, target, name, 0); !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
	}
	// The file may have been replaced by a device or a pipe, which O_PATH does not open.
	handle, err := unix.Openat(source, name, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return changed(err)
	}
	defer unix.Close(handle)
	var now unix.Stat_t
	if err := unix.Fstat(handle, &now); err != nil {
		return err
	}
	if kind(&now) != kind(info) || p.mode != Live && now.Ino != info.Ino {
		return errChanged
	}
	link := passing
	err = p.create(handle, target, name, &now, func(from, to int) error {
		switch err := errors.Join(p.metadata(from, to, target, name, &now), unix.Fstat(from, &now)); {
		case err != nil:
			return err
		case p.mode == Frozen && now.Ctim != info.Ctim:
			return errChanged
		case p.mode == Early && version(&now) == version(info):
			stamp(to, info)
			link = lasting
		}
		return nil
	})
	if err != nil || info.Nlink == 1 {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(link), 0o700); err != nil {
		return err
	}
	return unix.Linkat(target, name, unix.AT_FDCWD, link, 0)
}

// create makes a copy without metadata, and passes descriptors of the original and the copy to
// finish. Those of a link or a pipe are opened with O_PATH.
func (p *pass) create(handle, target int, name string, info *unix.Stat_t, finish func(from, to int) error) (err error) {
	switch kind(info) {
	case unix.S_IFIFO:
		err = unix.Mknodat(target, name, unix.S_IFIFO|0o600, 0)
	case unix.S_IFLNK:
		var size int
		if size, err = unix.Readlinkat(handle, "", p.buffer); err == nil {
			err = unix.Symlinkat(string(p.buffer[:size]), target, name)
		}
	default:
		return p.content(handle, target, name, info.Size, finish)
	}
	if err != nil {
		return err
	}
	to, err := openAt(target, name, unix.O_PATH|unix.O_NOFOLLOW)
	if err != nil {
		return err
	}
	defer to.Close()
	return finish(handle, fd(to))
}

// changed converts the errors for a removed or replaced entry to errChanged.
func changed(err error) error {
	if errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENOTDIR) || errors.Is(err, unix.ELOOP) {
		return errChanged
	}
	return err
}

func kind(info *unix.Stat_t) uint32 { return info.Mode & unix.S_IFMT }

func allocated(info *unix.Stat_t) int64 { return min(info.Size, info.Blocks*512) }

func (p *pass) isSettled(info *unix.Stat_t) bool {
	return time.Since(time.Unix(info.Ctim.Unix())) > p.settle
}
