package filecopy

import (
	"archive/tar"
	"bufio"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"syscall"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/filekind"
)

// Pack writes the archive of a file or directory of this machine, under its [Name]. Symbolic links
// are copied as links; with follow, the source itself is followed. skipped is called for each
// special file in a directory.
func Pack(w io.Writer, source string, follow bool, skipped func(name string)) error {
	stat := filekind.Lstat
	if follow || WantsDirectory(filepath.ToSlash(source)) {
		stat = filekind.Stat
	}
	info, err := stat(source)
	if err != nil {
		return classified(source, err)
	}
	if special(info) {
		return errSpecial
	}
	top, err := headerOf(source, Name(filepath.ToSlash(source[len(filepath.VolumeName(source)):])), info)
	if err != nil {
		return err
	}
	return writeArchive(w, skipped, func(add Visit) error {
		return Visit(func(h tar.Header, content io.Reader) error {
			h.Uid, h.Gid = 0, 0 // this machine's users mean nothing elsewhere
			return add(h, content)
		}).walk(source, top)
	})
}

// Visit receives a file, with its content if it is a regular one. It returns io.EOF if the content
// is shorter than the header says.
type Visit func(h tar.Header, content io.Reader) error

// writeArchive archives the files that fill adds. It writes the end marker only if fill succeeds.
func writeArchive(w io.Writer, skipped func(name string), fill func(add Visit) error) error {
	buffered := bufio.NewWriterSize(w, 32<<10)
	out := tar.NewWriter(buffered)
	err := fill(func(h tar.Header, content io.Reader) error {
		if h.Typeflag == tar.TypeFifo {
			skipped(h.Name)
			return nil
		}
		err := writeHeader(out, &h)
		if err == nil && h.Typeflag == tar.TypeReg {
			_, err = io.CopyN(out, content, h.Size)
		}
		return err
	})
	if err != nil {
		return err
	}
	if err := out.Close(); err != nil {
		return err
	}
	return buffered.Flush()
}

func special(info fs.FileInfo) bool { return info.Mode().Type()&^(fs.ModeDir|fs.ModeSymlink) != 0 }

// describe returns the header of a file, without following a symbolic link.
func describe(file, name string) (*tar.Header, error) {
	info, err := filekind.Lstat(file)
	if err != nil {
		return nil, classified(file, err)
	}
	return headerOf(file, name, info)
}

func headerOf(file, name string, info fs.FileInfo) (h *tar.Header, err error) {
	h = &tar.Header{Name: name, Mode: int64(info.Mode().Perm()), ModTime: info.ModTime()}
	h.Uid, h.Gid = ownerOf(info)
	if runtime.GOOS == "windows" { // where all files seem writable by everybody
		h.Mode &^= 0o022
	}
	switch {
	case special(info):
		h.Typeflag = tar.TypeFifo
	case info.Mode().IsRegular():
		h.Typeflag, h.Size = tar.TypeReg, info.Size()
	case info.IsDir():
		h.Typeflag = tar.TypeDir
	default:
		h.Linkname, err = os.Readlink(file)
		h.Typeflag, h.Linkname = tar.TypeSymlink, filepath.ToSlash(h.Linkname)
	}
	return h, classified(file, err)
}

// walk visits a file of this machine, and everything below it.
func (visit Visit) walk(file string, h *tar.Header) error {
	if h.Typeflag == tar.TypeReg {
		return visit.regular(file, h)
	}
	if err := visit(*h, nil); err != nil || h.Typeflag != tar.TypeDir {
		return err
	}
	return eachEntry(file, h.Name, visit.walk)
}

// open opens what was a file or directory. An instance may have replaced it with a pipe, which
// would block, or with a terminal, which would become the launcher's controlling one.
func open(name string) (*os.File, error) {
	return os.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK|syscall.O_NOCTTY, 0)
}

func (visit Visit) regular(file string, h *tar.Header) error {
	content, err := open(file)
	if err != nil {
		return classified(file, err)
	}
	defer content.Close()
	info, err := content.Stat()
	if err != nil {
		return classified(file, err)
	}
	h.Size = info.Size()
	if err = visit(*h, content); err == io.EOF {
		return failed(cluster.ErrConflict, "%q shrank while it was read; copy it again", file)
	}
	return classified(file, err)
}

// namesAtOnce bounds the memory for a directory. The entries of a larger one are not in order.
const namesAtOnce = 1024

// eachEntry calls do for the entries of a directory, whose own header has the given name.
func eachEntry(directory, name string, do func(file string, h *tar.Header) error) error {
	list, err := open(directory)
	if err != nil {
		return classified(directory, err)
	}
	defer list.Close()
	if !os.IsPathSeparator(directory[len(directory)-1]) {
		directory += string(filepath.Separator) // filepath.Join would resolve .. without its links
	}
	for {
		entries, err := list.Readdirnames(namesAtOnce)
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return classified(directory, err)
		}
		slices.Sort(entries)
		for _, entry := range entries {
			h, err := describe(directory+entry, path.Join(name, entry))
			if errors.Is(err, cluster.ErrNotFound) { // deleted in the meantime
				continue
			}
			if err == nil {
				err = do(directory+entry, h)
			}
			if err != nil {
				return err
			}
		}
	}
}
