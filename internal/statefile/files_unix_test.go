//go:build unix

package statefile_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/ciaocloud/ciao/internal/statefile"
)

func TestWritesThroughNoLink(t *testing.T) {
	name, other := filepath.Join(t.TempDir(), "state.json"), filepath.Join(t.TempDir(), "other")
	if err := os.Symlink(other, name+".new"); err != nil {
		t.Fatal(err)
	}
	err := statefile.Write(name, []byte("new"), false)
	if _, missing := os.Stat(other); err == nil || missing == nil {
		t.Errorf("Write: %v; the link's target: %v", err, missing)
	}
}
