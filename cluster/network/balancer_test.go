package network_test

import (
	"net/netip"
	"testing"

	"github.com/ciaocloud/ciao/cluster/network"
)

func TestKeepsFlows(t *testing.T) {
	hosts := func(numbers ...byte) (all []netip.Addr) {
		for _, n := range numbers {
			all = append(all, netip.AddrFrom4([4]byte{172, 16, 0, n}))
		}
		return all
	}
	type services = []network.Service
	for name, c := range map[string]struct {
		before, now services
		want        bool
	}{
		"no change":          {services{{Unready: hosts(2)}}, services{{Unready: hosts(2)}}, true},
		"another backend":    {services{{Backends: hosts(3), Unready: hosts(2)}}, services{{Backends: hosts(2, 3)}}, true},
		"the first backend":  {services{{Unready: hosts(2, 3)}}, services{{Backends: hosts(2), Unready: hosts(3)}}, false},
		"a replaced backend": {services{{Backends: hosts(2)}}, services{{Backends: hosts(3, 4)}}, false},
		"a single instance":  {services{{Single: true, Backends: hosts(2), Unready: hosts(3)}}, services{{Single: true, Backends: hosts(2)}}, false},
		"a port, too":        {services{{Backends: hosts(2)}}, services{{Backends: hosts(2, 3), Ports: []network.EndpointPort{{UDP: true}}}}, false},
		"a new service":      {nil, services{{Backends: hosts(2)}}, false},
	} {
		if got := network.KeepsFlows(c.before, c.now); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}
