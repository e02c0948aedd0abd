package install

import (
	"errors"
	"os"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/internal/arch"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestCPUModelIsCheckedOnlyWithQEMU(t *testing.T) {
	require.Root(t)
	require.QEMU(t)
	if _, err := os.Stat("/dev/net/tun"); err != nil || !arch.Host().PC {
		t.Skip("this machine runs no x86-64 VMs")
	}
	settings := config.Cluster{Name: "test", Launcher: config.Launcher{Directory: t.TempDir(), CPUModel: "Nehalm"}}
	if err := checkCPUModel(t.Context(), settings); !errors.Is(err, cluster.ErrInvalid) {
		t.Errorf("a misspelt model: %v", err)
	}
	t.Setenv("PATH", t.TempDir())
	require.NoError(t, checkCPUModel(t.Context(), settings))
}
