package driver

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"

	"github.com/ciaocloud/ciao/cluster"
)

// secretPath is where the node keeps the nth of an instance's SecretFiles: in the directory of its
// secrets, or beside that if the instance must not see it there.
func secretPath(directory string, n int, file cluster.SecretFile) string {
	if file.Entry != "" {
		return filepath.Join(directory, file.Entry)
	}
	return directory + "." + strconv.Itoa(n)
}

// WriteSecrets writes an instance's secrets for Instance.Secrets, from their values by name.
func WriteSecrets(directory string, spec cluster.WorkloadSpec, values map[string][]byte) error {
	for n, file := range spec.SecretFiles() {
		if err := writeSecret(directory, n, file, values[file.Secret]); err != nil {
			return err
		}
	}
	return nil
}

// ReserveSecrets creates the missing sources of secrets' mounts, as empty files.
func ReserveSecrets(directory string, spec cluster.WorkloadSpec) error {
	for n, file := range spec.SecretFiles() {
		if _, err := os.Stat(secretPath(directory, n, file)); err == nil || !file.Mounted {
			continue
		}
		if err := writeSecret(directory, n, file, nil); err != nil {
			return err
		}
	}
	return nil
}

// writeSecret lets every user of the instance read the secret, because entrypoints switch users.
func writeSecret(directory string, n int, file cluster.SecretFile, value []byte) error {
	if file.Entry != "" && !filepath.IsLocal(file.Entry) {
		return fmt.Errorf("%w: %.100q is not a target of a secret", cluster.ErrInvalid, file.Target)
	}
	path := secretPath(directory, n, file)
	err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, value, 0o400), os.Chmod(path, 0o444))
	for parent := filepath.Dir(file.Entry); parent != "." && err == nil; parent = filepath.Dir(parent) {
		err = os.Chmod(filepath.Join(directory, parent), 0o755)
	}
	return err
}
