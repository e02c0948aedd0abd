// Package statefile keeps what a program must remember in files that are always whole: a reader
// sees the old content or the new one, whatever crashed in between, power included.
package statefile

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// Write replaces a file, which only its owner may read. The new content waits in NAME.new until all
// of it is on disk. With durable, a loss of power after Write returned does not bring the old
// content back.
func Write(name string, data []byte, durable bool) error {
	err := write(name+".new", data)
	if err == nil {
		err = rename(name+".new", name)
	}
	if err == nil && durable {
		err = SyncDirectory(filepath.Dir(name))
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	return nil
}

func write(name string, data []byte) error {
	file, err := openPrivate(name, os.O_TRUNC)
	if err != nil {
		return err
	}
	_, err = file.Write(data)
	// Without Sync, a file system may keep the new name and lose the content.
	return errors.Join(err, file.Sync(), file.Close())
}

// CreatePrivate creates a file that only its owner can read and write. If the file exists, the
// error is fs.ErrExist.
func CreatePrivate(name string) (*os.File, error) { return openPrivate(name, os.O_EXCL) }

// WriteJSON is Write of a value in JSON.
func WriteJSON(name string, value any, durable bool) error {
	data, err := json.Marshal(value)
	if err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	return Write(name, data, durable)
}

// ReadJSON reads what WriteJSON wrote. A file that is not there is fs.ErrNotExist.
func ReadJSON[T any](name string) (value T, err error) {
	data, err := os.ReadFile(name)
	if err != nil {
		return value, err
	}
	if err := json.Unmarshal(data, &value); err != nil {
		return value, fmt.Errorf("read %s: %w", name, err)
	}
	return value, nil
}
