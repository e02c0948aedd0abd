package client

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/statefile"
)

// GeneratePassword returns a random password for a repository.
func GeneratePassword() string { return rand.Text() + rand.Text() }

// GeneratePasswordFile writes a random password to a new file that only its owner can read. If the
// file exists, it changes nothing and returns false.
func GeneratePasswordFile(name string) (generated bool, err error) {
	if _, err := os.Lstat(name); err == nil {
		return false, nil
	}
	file, err := statefile.CreatePrivate(name)
	if errors.Is(err, fs.ErrExist) {
		return false, nil
	} else if err != nil {
		return false, fmt.Errorf("%w: create the password file: %w", cluster.ErrInvalid, err)
	}
	_, err = fmt.Fprintln(file, GeneratePassword())
	// Without its password a repository is lost, so the file must survive a power cut.
	if err = errors.Join(err, file.Sync(), file.Close()); err == nil && runtime.GOOS != "windows" {
		err = statefile.SyncDirectory(filepath.Dir(name))
	}
	if err != nil {
		return false, errors.Join(fmt.Errorf("write the password file: %w", err), os.Remove(name))
	}
	return true, nil
}
