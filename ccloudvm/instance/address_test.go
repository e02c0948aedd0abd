package instance

import (
	"net"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestNextFreePortsAreNeverShared(t *testing.T) {
	busy, err := net.Listen("tcp4", "127.0.0.1:0")
	require.NoError(t, err)
	defer busy.Close()
	first := busy.Addr().(*net.TCPAddr).Port
	spec := ccloudvm.Spec{VM: ccloudvm.VM{Ports: []ccloudvm.Port{{Host: first, Guest: 80, HostIP: "127.0.0.1", NextFree: true}}}}
	m, taken := newManager(t.TempDir()), map[int]bool{first: true}
	one := &state.Record{Name: "one", Spec: spec}
	for _, r := range []*state.Record{one, (&cloning{source: &Draft{Record: one}}).record("clone", false), {Name: "resumed", Spec: spec}} {
		d, err := m.Reserve(t.Context(), r)
		require.NoError(t, err)
		if r.Name == "resumed" {
			require.NoError(t, d.Respecify(t.Context(), spec))
		}
		d.Close()
		port := r.Spec.VM.Ports[0].Host
		if taken[port] {
			t.Errorf("%s got port %d, which is taken", r.Name, port)
		}
		taken[port] = true
	}
}

func TestStateDirectoriesChooseDifferentAddresses(t *testing.T) {
	taken := map[string]bool{}
	for range 2 {
		d, err := newManager(t.TempDir()).Reserve(t.Context(), &state.Record{Name: "vm"})
		require.NoError(t, err)
		defer d.Close()
		taken[d.Record.Address.String()] = true
	}
	if len(taken) != 2 {
		t.Errorf("both instances got %v", taken)
	}
}
