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
	"syscall"

	"github.com/ciaocloud/ciao/cluster"
)

// Pack writes the archive of a file or directory of this machine, under its [Name]. Symbolic links
// are copied as links; with follow, the source itself is followed. skipped is called for each
// special file in a directory.
func Pack(w io.Writer, source string, follow bool, skipped func(name string)) error {
	stat := os.Lstat
	if follow || WantsDirectory(filepath.ToSlash(source)) {
		stat = os.Stat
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

func (p packer) addFile(file string, h *tar.Header) error {
	content, err := os.OpenFile(file, os.O_RDONLY|syscall.O_NONBLOCK, 0) // it may be a pipe by now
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
	entries, err := os.ReadDir(directory)
	if err != nil {
		return classified(directory, err)
	}
	h.Typeflag = tar.TypeDir
	if err := writeHeader(p.out, h); err != nil {
		return err
	}
	if !os.IsPathSeparator(directory[len(directory)-1]) {
		directory += string(filepath.Separator) // filepath.Join would resolve .. without its links
	}
	for _, entry := range entries {
		info, err := entry.Info()
		switch {
		case os.IsNotExist(err): // deleted in the meantime
		case err != nil:
			return classified(directory+entry.Name(), err)
		default:
			if err := p.add(directory+entry.Name(), path.Join(name, entry.Name()), info); err != nil {
				return err
			}
		}
	}
	return nil
}
