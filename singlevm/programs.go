package singlevm

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"
)

var daemonPrograms = []string{"ciao", "singlevm"}

// copyPrograms gives the daemons their own copies of the programs. So a running build never breaks
// the restart of a daemon, and a checkout on a slow file system, such as a share of a VM's host, is
// read only once.
func (s *Setup) copyPrograms() error {
	for _, name := range daemonPrograms {
		if err := copyProgram(s.program(name), s.layout.program(name)); err != nil {
			return fmt.Errorf("copy the program %s: %w", name, err)
		}
	}
	return nil
}

// copyProgram copies a program, unless the copy has its size and time already. A file of root
// that is write-protected does not change under the daemons, so a hard link to it is enough.
func copyProgram(from, to string) (err error) {
	wanted, err := os.Stat(from)
	if err != nil {
		return err
	}
	if isCopy(to, wanted) {
		return nil
	}
	source, err := os.Open(from)
	if err != nil {
		return err
	}
	defer source.Close()
	if err := os.MkdirAll(filepath.Dir(to), 0o755); err != nil {
		return err
	}
	temporary := to + ".new"
	if err := os.RemoveAll(temporary); err != nil { // it may be a link, which must not be written to
		return err
	}
	if sealed(from) && os.Link(from, temporary) == nil {
		return os.Rename(temporary, to)
	}
	copied, err := os.OpenFile(temporary, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o755)
	if err != nil {
		return err
	}
	_, err = io.Copy(copied, source)
	if err = errors.Join(err, copied.Close()); err != nil {
		return err
	}
	if err := os.Chtimes(temporary, wanted.ModTime(), wanted.ModTime()); err != nil {
		return err
	}
	return os.Rename(temporary, to)
}

// isCopy reports whether a file has the size and time of the original.
func isCopy(file string, original os.FileInfo) bool {
	have, err := os.Stat(file)
	return err == nil && have.Size() == original.Size() && have.ModTime().Equal(original.ModTime())
}

// sealed says whether a name is a regular file of root with the mode 0555.
func sealed(name string) bool {
	var file syscall.Stat_t
	return syscall.Lstat(name, &file) == nil && file.Uid == 0 && file.Mode == syscall.S_IFREG|0o555
}

// isSuperseded reports whether a program is newer than its copy, and differs from it. A build
// renews the time of a program even if it changes nothing.
func isSuperseded(copied, program string) bool {
	have, noCopy := os.Stat(copied)
	wanted, noProgram := os.Stat(program)
	switch {
	case noCopy != nil || noProgram != nil || !wanted.ModTime().After(have.ModTime()):
		return false
	case have.Size() != wanted.Size():
		return true
	}
	old, _ := fileDigest(copied) // if it is unreadable, a new copy helps too
	current, err := fileDigest(program)
	return err == nil && old != current
}
