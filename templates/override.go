package templates

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/ciaocloud/ciao/internal/textfile"
)

// own reads the user's own copy of a template. The error is fs.ErrNotExist where there is none.
func own(name string) (text, path string, err error) {
	folder := Folder()
	path = filepath.Join(folder, name)
	file, err := os.Open(path)
	if err != nil {
		_, closed := os.Stat(folder)
		switch {
		case closed != nil && os.Getenv(Variable) != "":
			err = fmt.Errorf("%s: %v", Variable, closed)
		case errors.Is(closed, fs.ErrPermission): // another user's home, as after `sudo -u`
			err = fs.ErrNotExist
		}
		return "", path, err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return "", path, err
	}
	if err := trusted(path, info); err != nil {
		return "", path, err
	}
	// Who may write to a folder can put another trusted file in the place of this one.
	for part := name; part != "."; {
		part = filepath.Dir(part)
		info, err := os.Stat(filepath.Join(folder, part))
		if err != nil {
			return "", path, err
		}
		if err := trusted(filepath.Join(folder, part), info); err != nil {
			return "", path, err
		}
	}
	data, err := io.ReadAll(file)
	if err != nil {
		return "", path, err
	}
	text, err = textfile.Decode(data)
	if err != nil {
		return "", path, fmt.Errorf("%s, %w", path, err)
	}
	return text, path, nil
}
