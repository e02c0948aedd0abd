package bat

import (
	"archive/tar"
	"bytes"
	"context"
	"os"
	"path/filepath"
)

// File writes a temporary file that is deleted with the test.
func (t *T) File(name string, data []byte) string {
	directory, err := os.MkdirTemp("", Prefix)
	t.Need(err, "make a directory")
	t.Cleanup(func(context.Context) {
		if err := os.RemoveAll(directory); err != nil {
			t.Errorf("remove %s: %v", directory, err)
		}
	})
	path := filepath.Join(directory, name)
	t.Need(os.WriteFile(path, data, 0o600), "write %s", path)
	return path
}

// Tar is an archive of programs and other files, by their names.
func (t *T) Tar(files map[string][]byte) []byte {
	var out bytes.Buffer
	archive := tar.NewWriter(&out)
	for name, data := range files {
		t.Need(archive.WriteHeader(&tar.Header{Name: name, Mode: 0o755, Size: int64(len(data))}), "write a tar archive")
		_, err := archive.Write(data)
		t.Need(err, "write a tar archive")
	}
	t.Need(archive.Close(), "write a tar archive")
	return out.Bytes()
}
