package container

import (
	"bufio"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
)

// spooled reads a temporary file.
type spooled struct {
	io.Reader
	file *os.File
}

// Close deletes the file.
func (s spooled) Close() error { return s.file.Close() }

// spool returns what fill wrote, from a file without a name. An archive may hold secrets, which
// must not reach a disk, so the file is encrypted under a key that exists only in memory.
func spool(directory string, fill func(io.Writer) error) (spooled, error) {
	key := make([]byte, 32)
	_, _ = rand.Read(key) // it never fails
	block, err := aes.NewCipher(key)
	if err != nil {
		return spooled{}, err
	}
	// The key is used for one file, so the counter may start at zero.
	stream := func() cipher.Stream { return cipher.NewCTR(block, make([]byte, aes.BlockSize)) }
	file, err := os.CreateTemp(directory, "copy-")
	if err != nil {
		return spooled{}, err
	}
	buffered := bufio.NewWriterSize(cipher.StreamWriter{S: stream(), W: &modest{file: file}}, 256<<10)
	if err = os.Remove(file.Name()); err == nil {
		err = fill(buffered)
	}
	if err == nil {
		err = buffered.Flush()
	}
	if err == nil {
		_, err = file.Seek(0, io.SeekStart)
	}
	if err != nil {
		file.Close()
		return spooled{}, err
	}
	return spooled{cipher.StreamReader{S: stream(), R: file}, file}, nil
}

// modest writes a file that leaves at least as much of its disk free as it takes.
type modest struct {
	file *os.File
	size uint64
}

func (m *modest) Write(data []byte) (int, error) {
	m.size += uint64(len(data))
	var disk unix.Statfs_t
	if unix.Fstatfs(int(m.file.Fd()), &disk) == nil && disk.Bavail*uint64(disk.Bsize) < m.size+enoughRoom {
		return 0, fmt.Errorf("%w: the node's disk has no room for a temporary copy; copy fewer files at a time", cluster.ErrNoCapacity)
	}
	return m.file.Write(data)
}
