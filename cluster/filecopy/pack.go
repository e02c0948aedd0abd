package filecopy

import (
	"archive/tar"
	"bufio"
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
	buffered := bufio.NewWriterSize(w, 32<<10)
	p := packer{tar.NewWriter(buffered), skipped}
	if err := p.add(source, Name(filepath.ToSlash(source[len(filepath.VolumeName(source)):])), info); err != nil {
		return err
	}
	if err := p.out.Close(); err != nil {
		return err
	}
	return buffered.Flush()
}

func special(info fs.FileInfo) bool { return info.Mode().Type()&^(fs.ModeDir|fs.ModeSymlink) != 0 }

type packer struct {
	out     *tar.Writer
	skipped func(name string)
}

// add does not use tar.FileInfoHeader, which would read the /etc/passwd of an instance.
func (p packer) add(file, name string, info fs.FileInfo) (err error) {
	h := &tar.Header{Name: name, Mode: int64(info.Mode().Perm()), ModTime: info.ModTime()}
	if runtime.GOOS == "windows" { // where all files seem writable by everybody
		h.Mode &^= 0o022
	}
	switch {
	case special(info):
		p.skipped(name)
		return nil
	case info.Mode().IsRegular():
		return p.addFile(file, h)
	case info.IsDir():
		return p.addDirectory(file, name, h)
	}
	if h.Linkname, err = os.Readlink(file); err != nil {
		return classified(file, err)
	}
	h.Typeflag, h.Linkname = tar.TypeSymlink, filepath.ToSlash(h.Linkname)
	return writeHeader(p.out, h)
}

// open opens what was a file or directory. An instance may have replaced it with a pipe, which
// would block, or with a terminal, which would become the launcher's controlling one.
func open(name string) (*os.File, error) {
	return os.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK|syscall.O_NOCTTY, 0)
}

func (p packer) addFile(file string, h *tar.Header) error {
	content, err := open(file)
	if err != nil {
		return classified(file, err)
	}
	defer content.Close()
	info, err := content.Stat()
	if err != nil {
		return classified(file, err)
	}
	h.Typeflag, h.Size = tar.TypeReg, info.Size()
	if err := writeHeader(p.out, h); err != nil {
		return err
	}
	if _, err = io.CopyN(p.out, content, h.Size); err == io.EOF {
		return failed(cluster.ErrConflict, "%q shrank while it was read; copy it again", file)
	}
	return classified(file, err)
}

func (p packer) addDirectory(directory, name string, h *tar.Header) error {
	list, err := open(directory)
	if err != nil {
		return classified(directory, err)
	}
	defer list.Close()
	h.Typeflag = tar.TypeDir
	if err := writeHeader(p.out, h); err != nil {
		return err
	}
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
		if err := p.addEntries(directory, name, entries); err != nil {
			return err
		}
	}
}

// namesAtOnce bounds the memory for a directory. The entries of a larger one are not in order.
const namesAtOnce = 1024

func (p packer) addEntries(directory, name string, entries []string) error {
	for _, entry := range entries {
		info, err := filekind.Lstat(directory + entry)
		switch {
		case os.IsNotExist(err): // deleted in the meantime
		case err != nil:
			return classified(directory+entry, err)
		default:
			if err := p.add(directory+entry, path.Join(name, entry), info); err != nil {
				return err
			}
		}
	}
	return nil
}
