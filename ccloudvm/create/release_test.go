package create

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/internal/require"
)

// TestPackagedBatIsPreferred checks that a guest never gets Fedora's /usr/bin/bat, a file viewer.
func TestPackagedBatIsPreferred(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"bat", "ciao-bat"} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), nil, 0o755))
	}
	c := &creation{Manager: &instance.Manager{Caller: instance.Caller{Program: filepath.Join(dir, "ccloudvm")}}}
	if got := c.program("bat"); filepath.Base(got) != "ciao-bat" {
		t.Errorf("the guest's bat is %s", got)
	}
}
