package precopy

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// localPass is a pass of a Copy.
type localPass struct {
	*pass
	copy  *Copy
	nonce string
}

// localReplica is a directory of a Copy. Each of its files has the version of its original in a
// stamp.
type localReplica struct {
	*localPass
	target *os.File
	path   string // of target, for reading stamps
}

// replica wraps the copy of the current directory. A path through /proc works at any depth, but
// resolving it takes half the time of a pass over unchanged files.
func (p *localPass) replica(target *os.File) *localReplica {
	path := p.copy.target + "/" + strings.Join(p.names, "/")
	if len(path) >= 512 {
		path = procPath(fd(target))
	}
	return &localReplica{localPass: p, target: target, path: path}
}

func (r *localReplica) has(name string, info *unix.Stat_t) bool {
	return stampOf(r.path+"/"+name) == versionOf(info).String()
}

func (r *localReplica) prune(source *os.File) error {
	_ = unix.Fremovexattr(fd(r.target), stampName) // it may have none
	return eachName(r.target, func(name string) error {
		_, err := statAt(fd(source), name)
		if errors.Is(err, fs.ErrNotExist) {
			return r.remove(name)
		}
		return err
	})
}

func (r *localReplica) remove(name string) error { return remove(fd(r.target), name) }

func (r *localReplica) enter(name string) (replica, bool, error) {
	child, made, err := makeDirectory(fd(r.target), name)
	if err != nil {
		return nil, false, err
	}
	return r.replica(child), made, nil
}

func (r *localReplica) finish(source *os.File, info *unix.Stat_t, trusted bool) error {
	if err := r.copyMetadata(fd(source), fd(r.target), ".", info); err != nil {
		return err
	}
	if trusted {
		stamp(fd(r.target), info)
	}
	return nil
}

func (r *localReplica) close() { r.target.Close() }

func (r *localReplica) update(source int, name string, info *unix.Stat_t) error {
	if err := r.remove(name); err != nil {
		return err
	}
	if r.postpone(info) {
		return nil
	}
	if err := r.options.Room(0); err != nil {
		return err
	}
	r.result.Copied += fileWork
	if info.Nlink == 1 {
		_, err := r.copyFile(source, name, info)
		return err
	}
	// A copy without a stamp is valid only during this pass.
	lasting := filepath.Join(r.copy.links, versionOf(info).String())
	link := lasting + "-" + r.nonce
	for _, earlier := range []string{lasting, link} {
		if err := unix.Linkat(unix.AT_FDCWD, earlier, fd(r.target), name, 0); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	stamped, err := r.copyFile(source, name, info)
	if err != nil {
		return err
	}
	if stamped {
		link = lasting
	}
	if err := os.MkdirAll(filepath.Dir(link), 0o700); err != nil {
		return err
	}
	return unix.Linkat(fd(r.target), name, unix.AT_FDCWD, link, 0)
}

// copyFile copies a file to a new name, and stamps the copy if a later pass may keep it.
func (r *localReplica) copyFile(source int, name string, listed *unix.Stat_t) (stamped bool, err error) {
	from, err := r.open(source, name, listed)
	if err != nil {
		return false, err
	}
	defer from.close()
	linkTarget, err := r.linkTarget(from)
	if err == nil && r.mode == Early {
		err = from.writeBack()
	}
	if err != nil {
		return false, err
	}
	to, err := create(fd(r.target), name, kind(listed), from.info.Rdev, linkTarget)
	if err != nil {
		return false, err
	}
	if from.content != nil && from.info.Size > 0 {
		err = r.content(from.content, to, from.info.Size)
	}
	if err == nil {
		err = r.copyMetadata(from.fd, fd(to), name, &from.info)
	}
	if err == nil {
		stamped, err = r.verify(from, listed)
	}
	if stamped {
		stamp(fd(to), listed)
	}
	return stamped, errors.Join(err, to.Close())
}

func (r *localReplica) copyMetadata(from, to int, name string, info *unix.Stat_t) error {
	m, err := r.buffer.read(from, info)
	if err != nil {
		return err
	}
	if r.copy.once {
		m.lenient = true
		m.attributes = slices.DeleteFunc(m.attributes, func(name string) bool { return name == selinuxLabel })
	}
	return r.buffer.apply(m, to, fd(r.target), name)
}
