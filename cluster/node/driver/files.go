package driver

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"

	"github.com/ciaocloud/ciao/cluster"
)

// FilesDirectory, in an instance's directory, holds the workload's files. They are named by their
// numbers, so that no path on the node comes from a tenant.
const FilesDirectory = "files"

// Bind is a file or directory of the node that an instance sees read-only.
type Bind struct{ Source, Target string }

// Binds returns the instance's files, the directory of its secrets, and its secrets elsewhere.
func (i Instance) Binds() (binds []Bind) {
	for n, file := range i.Spec.Files {
		binds = append(binds, Bind{i.filePath(n), file.Target})
	}
	if len(i.Spec.Secrets) > 0 {
		binds = append(binds, Bind{i.Secrets, cluster.SecretsDirectory})
	}
	for n, file := range i.Spec.SecretFiles() {
		if file.Mounted {
			binds = append(binds, Bind{secretPath(i.Secrets, n, file), file.Target})
		}
	}
	return binds
}

func (i Instance) filePath(n int) string {
	return filepath.Join(i.Directory, FilesDirectory, strconv.Itoa(n))
}

// WriteFiles writes the sources of the instance's files for an owner. It does not sync them, so
// call it before each start. A running instance keeps the files that it has.
func WriteFiles(instance Instance, uid, gid int) error {
	for n, file := range instance.Spec.Files {
		if err := writeFile(instance.filePath(n), file, uid, gid); err != nil {
			return fmt.Errorf("write the file %s: %w", file.Target, err)
		}
	}
	return nil
}

func writeFile(path string, file cluster.File, uid, gid int) error {
	unfinished := path + ".new"
	err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(unfinished, file.Bytes(), 0o600))
	if err == nil {
		err = errors.Join(os.Chown(unfinished, uid, gid), os.Chmod(unfinished, file.Permissions()))
	}
	if err != nil {
		return err
	}
	return os.Rename(unfinished, path)
}
