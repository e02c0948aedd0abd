package cnci

import (
	"net/netip"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/network"
)

func TestBackendsPassBothChecks(t *testing.T) {
	at := func(host byte) netip.Addr { return netip.AddrFrom4([4]byte{172, 16, 0, host}) }
	a := New(Config{})
	a.wanted = &payload.CNCI{Services: []payload.Service{{Name: "web", Address: at(250), Candidates: []netip.Addr{at(2), at(3)}, Unready: []netip.Addr{at(4)}}}}
	a.probes.all = map[string]*probe{}
	for host, status := range map[byte]cluster.HealthStatus{2: cluster.HealthPassing, 3: cluster.HealthFailing, 4: cluster.HealthPassing} {
		id := at(host).String()
		a.wanted.Endpoints = append(a.wanted.Endpoints, payload.Endpoint{Instance: id, Addresses: []netip.Addr{at(host)}})
		a.probes.all[id] = &probe{verdict: payload.Verdict{Status: status}}
	}
	want := []network.Service{{Name: "web", Address: at(250), Backends: []netip.Addr{at(2)}, Unready: []netip.Addr{at(4), at(3)}}}
	if diff := cmp.Diff(want, a.network().Services, cmpopts.EquateComparable(netip.Addr{})); diff != "" {
		t.Errorf("services (-want +got):\n%s", diff)
	}
}
