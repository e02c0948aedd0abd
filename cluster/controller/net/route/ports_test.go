package route

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/require"
)

func onIngress(first, last int) cluster.PortSpec {
	return cluster.PortSpec{Port: first, Last: last, Published: first, Protocol: cluster.TCP, Address: cluster.AtIngress}
}

func (f *fixture) downgrade(node string) {
	f.must(func(tx store.Tx) error {
		n, _ := state.Nodes.Get(tx, node)
		n.Features = []cluster.Feature{cluster.FeatureIngress}
		return state.Nodes.Put(tx, n)
	})
}

func TestIngressPortsAreRefused(t *testing.T) {
	withFixture(t, func(f *fixture) {
		check := func(port cluster.PortSpec) error {
			var s cluster.Service
			s.Current.Spec.Ports = []cluster.PortSpec{port}
			return f.site.CheckIngressPorts(f.db.Latest(), s)
		}
		mail := onIngress(25, 0)
		f.refused(check(mail), cluster.ErrConflict, "external IP")
		f.site.SharedPorts = true
		f.refused(check(mail), cluster.ErrConflict, "ciao update ingress")
		require.NoError(t, f.useNodes("a", "b"))
		require.NoError(t, check(mail))
		f.refused(check(onIngress(20, 25)), cluster.ErrConflict, "port 22")
		f.refused(check(onIngress(8889, 0)), cluster.ErrConflict, "reserved")

		var spec cluster.ServiceSpec
		require.NoError(t, f.add(greenID, "mail", spec, mail))
		atCNCI := mail
		atCNCI.Address = cluster.AtCNCI
		f.refused(f.add(blueID, "mail", spec, mail), cluster.ErrConflict, "another tenant")
		f.refused(f.add(blueID, "mail", spec, atCNCI), cluster.ErrConflict, "another tenant")
		f.refused(f.add(blueID, "web", spec, onIngress(443, 0)), cluster.ErrConflict, "reserved for the ingress")
		require.NoError(t, f.add(blueID, "many", spec, onIngress(1001, 1000+cluster.MaxIngressPorts)))
		f.refused(f.add(blueID, "more", spec, onIngress(26, 0)), cluster.ErrConflict, "at most")

		f.downgrade("b")
		f.refused(check(mail), cluster.ErrConflict, "node b cannot forward")
	})
}

func TestOnlyWorkingIngressPortsAreShown(t *testing.T) {
	withFixture(t, func(f *fixture) {
		require.NoError(t, f.add(blueID, "mail", cluster.ServiceSpec{}, onIngress(25, 26)))
		s, _ := state.ServiceNamed(f.db.Latest(), blueID, "mail")
		want := func(endpoints, reason string) {
			f.Helper()
			open, problem := state.LocateIngressPorts(f.db.Latest(), s)
			var got []netip.AddrPort
			for _, p := range open {
				got = append(got, netip.AddrPortFrom(p.Address, p.Published))
			}
			if fmt.Sprint(got) != endpoints || !strings.Contains(problem, reason) || reason == "" && problem != "" {
				f.Errorf("got %v and %q, want %s and %q", got, problem, endpoints, reason)
			}
		}
		want("[]", "not enabled")
		require.NoError(t, f.useNodes("a", "b"))
		want("[192.0.2.1:25 192.0.2.1:26 192.0.2.2:25 192.0.2.2:26]", "")
		f.report(cluster.IngressNode{Node: "b", Connected: true, Unpublished: map[string]string{"25/tcp": "in use"}})
		want("[192.0.2.1:25 192.0.2.1:26 192.0.2.2:26]", "port 25/tcp on node b: in use")
		f.downgrade("b")
		want("[192.0.2.1:25 192.0.2.1:26]", "upgrade")
		f.configure(func(i *cluster.Ingress) { i.Address, i.Holder = netip.MustParseAddr("192.0.2.9"), "a" })
		want("[192.0.2.9:25 192.0.2.9:26]", "upgrade")
	})
}
