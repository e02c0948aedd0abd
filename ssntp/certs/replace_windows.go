package certs

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// replace renames a temporary file. Windows has no file modes: the directory's ACL applies.
func replace(name string, content []byte, _ fs.FileMode) error {
	file, err := os.CreateTemp(filepath.Dir(name), "."+filepath.Base(name)+".*")
	if err != nil {
		return err
	}
	_, err = file.Write(content)
	if err = errors.Join(err, file.Sync(), file.Close()); err == nil {
		err = os.Rename(file.Name(), name)
	}
	if err != nil {
		return errors.Join(err, os.Remove(file.Name()))
	}
	return nil
}
