package container

import (
	"bufio"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"io"
	"os"

	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/internal/diskspace"
)

// spooled reads a temporary file.
type spooled struct {
	io.Reader
	file  *os.File
	claim *spoolClaim
}

// Close deletes the file.
func (s spooled) Close() error {
	defer s.claim.release()
	return s.file.Close()
}

// spool returns what fill wrote, from a file without a name. An archive may hold secrets, which
// must not reach a disk, so the file is encrypted under a key that exists only in memory.
func (b *spoolBudget) spool(c driver.Copy, fill func(io.Writer) error) (spooled, error) {
	key := make([]byte, 32)
	_, _ = rand.Read(key) // it never fails
	block, err := aes.NewCipher(key)
	if err != nil {
		return spooled{}, err
	}
	// The key is used for one file, so the counter may start at zero.
	stream := func() cipher.Stream { return cipher.NewCTR(block, make([]byte, aes.BlockSize)) }
	file, err := os.CreateTemp(c.Scratch, "copy-")
	if err != nil {
		return spooled{}, err
	}
	claim := &spoolClaim{budget: b, tenant: c.Tenant}
	s := spooled{cipher.StreamReader{S: stream(), R: file}, file, claim}
	buffered := bufio.NewWriterSize(cipher.StreamWriter{S: stream(), W: budgeted{file, claim}}, 256<<10)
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
		s.Close()
		return spooled{}, err
	}
	return s, nil
}

// budgeted writes a file as far as its claim can grow.
type budgeted struct {
	file  *os.File
	claim *spoolClaim
}

func (b budgeted) Write(data []byte) (int, error) {
	space, err := diskspace.OfFile(b.file)
	if err != nil {
		return 0, err
	}
	if err := b.claim.grow(int64(len(data)), space.Free); err != nil {
		return 0, err
	}
	return b.file.Write(data)
}
