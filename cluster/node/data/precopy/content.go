package precopy

import (
	"context"
	"errors"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// chunk is how much is copied between checks of the context and the free space.
const chunk = 8 << 20

// content copies the data of a regular file to an empty one. It uses a reflink if the file system
// supports that.
func (p *localPass) content(from, to *os.File, size int64) error {
	if !p.copy.cannotClone {
		err := unix.IoctlFileClone(fd(to), fd(from))
		if err == nil {
			p.options.Report(size)
			return nil
		}
		p.copy.cannotClone = errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.EXDEV)
	}
	for at := int64(0); at < size; {
		start, end, err := nextData(from, at)
		if errors.Is(err, unix.ENXIO) { // only a hole is left
			break
		}
		if err == nil {
			err = p.extent(from, to, start, min(end, size))
		}
		if err != nil {
			return err
		}
		at = max(end, at+1)
	}
	// Only a hole at the end needs Truncate, which is costly even if it changes nothing.
	if written, err := to.Seek(0, io.SeekEnd); err != nil || written == size {
		return err
	}
	return to.Truncate(size)
}

// nextData finds the next range that is not a hole. On ext4 it also waits for a write in progress,
// which may have set the ctime long ago.
func nextData(file *os.File, at int64) (start, end int64, err error) {
	if start, err = file.Seek(at, unix.SEEK_DATA); err == nil {
		end, err = file.Seek(start, unix.SEEK_HOLE)
	}
	return start, end, err
}

func (p *localPass) extent(from, to *os.File, start, end int64) error {
	for _, file := range []*os.File{from, to} {
		if _, err := file.Seek(start, io.SeekStart); err != nil {
			return err
		}
	}
	for at := start; at < end; at += chunk {
		size := min(chunk, end-at)
		if err := errors.Join(context.Cause(p.ctx), p.options.Room(size)); err != nil {
			return err
		}
		if _, err := io.CopyN(to, from, size); err == io.EOF {
			return nil // it was truncated, which its ctime shows
		} else if err != nil {
			return err
		}
		if p.mode == Early && size == chunk { // too many dirty pages would throttle the last pass
			_ = unix.SyncFileRange(fd(to), at, size, unix.SYNC_FILE_RANGE_WRITE)
		}
		p.result.Copied += size
		p.options.Report(size)
	}
	return nil
}
