package vmtest

import (
	"bytes"
	"context"
	_ "embed"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/internal/require"
)

// Python returns a command that runs Python with guestd's modules in its path.
func Python(ctx context.Context, args ...string) *exec.Cmd {
	_, here, _, _ := runtime.Caller(0)
	if !filepath.IsAbs(here) { // built with -trimpath; a test runs in its package's directory
		here = "../vmtest/python.go"
	}
	folder := filepath.Join(filepath.Dir(here), "../../templates/ccloudvm")
	cmd := exec.CommandContext(ctx, "python3", append([]string{"-B"}, args...)...)
	cmd.Env = append(os.Environ(), "PYTHONPATH="+folder+"/guestd:"+folder)
	return cmd
}

//go:embed pack_python.py
var packPython string

// AddPython copies this machine's Python into a tiny guest, so that guestd can run there.
func AddPython(t *testing.T, client *guest.Client) {
	t.Helper()
	require.Command(t, "python3")
	pack := Python(t.Context(), "-S", "-c", packPython)
	pack.Stderr = t.Output()
	archive, err := pack.Output()
	require.NoError(t, err)
	require.NoError(t, client.Run(t.Context(), guest.Command{Script: "tar -x -C / && sync", Stdin: bytes.NewReader(archive), Stderr: t.Output()}))
}
