//go:build unix

package certs

import (
	"io/fs"
	"path/filepath"

	"github.com/google/renameio/v2"
)

func replace(name string, content []byte, mode fs.FileMode) error {
	return renameio.WriteFile(name, content, mode, renameio.WithTempDir(filepath.Dir(name)), renameio.WithStaticPermissions(mode))
}
