package restic

import (
	"os"
	"path/filepath"
	"sync"
	"testing"
)

func TestConcurrentCommandsGetTheSameFile(t *testing.T) {
	c := &caches{directory: t.TempDir()}
	file := filepath.Join(c.directory, "repository.pem")
	var commands sync.WaitGroup
	for range 16 {
		commands.Go(func() {
			err := c.provide(file, "certificate")
			if got, _ := os.ReadFile(file); err != nil || string(got) != "certificate" {
				t.Errorf("got %q, %v", got, err)
			}
		})
	}
	commands.Wait()
}
