package bat

import (
	"context"
	"errors"
	"os"
	"path/filepath"
)

// backups returns the directory for repositories, or "". The nodes of a singlevm cluster see this
// machine's files, but only root can delete what they write.
func (c *Cluster) backups() string {
	if c.Backups == "" && c.Directory != "" && os.Geteuid() == 0 {
		return os.TempDir()
	}
	return c.Backups
}

// BackupDirectory returns the address for a new repository, which is deleted with the test. Call it
// before creating the tenant that uses it, so that the tenant is deleted first.
func (t *T) BackupDirectory() (string, error) {
	if t.Cluster.backups() == "" {
		return "", errors.New("it needs a directory that all nodes mount; name one with --backups")
	}
	directory, err := filepath.Abs(filepath.Join(t.Cluster.backups(), t.Name("repository")))
	t.Need(err, "find the directory for backups")
	t.Cleanup(func(context.Context) { t.Need(os.RemoveAll(directory), "remove the repository") })
	return directory, nil
}

// removeBackups deletes the repositories that tests created under a prefix.
func (c *Cluster) removeBackups(prefix string) (err error) {
	entries, _ := os.ReadDir(c.backups()) // there may be no such directory
	for _, entry := range entries {
		if swept(entry.Name(), prefix) {
			err = errors.Join(err, os.RemoveAll(filepath.Join(c.backups(), entry.Name())))
		}
	}
	return err
}
