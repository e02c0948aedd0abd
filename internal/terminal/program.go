package terminal

import (
	"os"
	"os/exec"
	"path/filepath"
)

// Program returns the word with which a shell starts one of our programs: its name if that is on
// the PATH, or else its file in this program's directory, as in a checkout.
func Program(name string) string {
	self, err := os.Executable()
	if _, notOnPath := exec.LookPath(name); notOnPath == nil || err != nil {
		return name
	}
	if beside, err := exec.LookPath(filepath.Join(filepath.Dir(self), name)); err == nil {
		return Quote(beside)
	}
	return name
}
