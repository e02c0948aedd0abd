package terminal

import (
	"os"
	"path/filepath"
	"testing"
)

func TestProgram(t *testing.T) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	name := filepath.Base(self)
	for path, want := range map[string]string{filepath.Dir(self): name, t.TempDir(): Quote(self)} {
		t.Setenv("PATH", path)
		if got := Program(name); got != want {
			t.Errorf("with PATH=%s: %s, want %s", path, got, want)
		}
	}
}
