package singlevm

import (
	"errors"
	"net"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/network/networktest"
	"github.com/ciaocloud/ciao/internal/require"
)

// The development VM ciao forwards port 8889 from its own loopback address.
func TestOnlyPortsOfTheClusterAddressConflict(t *testing.T) {
	require.Root(t)
	require.Command(t, "ip")
	space := networktest.NewSpace(t)
	space.IP("link set lo up")
	for address, want := range map[string]error{"127.3.232.1:8889": nil, "127.0.0.1:8888": nil, ":8889": cluster.ErrConflict, ":8888": cluster.ErrConflict} {
		space.Do(func() error {
			other, err := net.Listen("tcp", address)
			if err != nil {
				return err
			}
			if err := checkPorts(t.Context()); !errors.Is(err, want) {
				t.Errorf("beside a listener on %s: %v, want %v", address, err, want)
			}
			return other.Close()
		})
	}
}
