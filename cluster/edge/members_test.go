package edge

import (
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	"github.com/ciaocloud/ciao/cluster/edge/view"
)

// silent returns the last bytes of the addresses that `ciao edge members` shows as silent.
func (n *node) silent() (ends []int) {
	for _, m := range must(n.ProbeMembers(n.world.t.Context())) {
		if m.Silent {
			ends = append(ends, int(m.Address.As4()[3]))
		}
	}
	return ends
}

func TestMembersShowsWhoIsSilent(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		nodes := w.edge(0, 100, 0, 0)
		asker, host, idle, leaver := nodes[0], nodes[1], nodes[2], nodes[3]
		w.add(asker, 0, func(n *node) { n.firewalled = true })
		asker.mustRun(container("web", 100))
		equal(t, "while all answer", asker.silent(), nil)
		equal(t, "exit", leaver.Exit(t.Context(), edgeapi.ExitRequest{}, nil), nil)
		leaver.kill()
		host.kill()
		idle.kill()
		equal(t, "at once", asker.silent(), []int{2, 3})
		time.Sleep(2 * view.MaxAge)
		equal(t, "after the view has dropped them", asker.silent(), []int{2, 3})
		asker.restart()
		equal(t, "after a restart", asker.silent(), []int{2})

		host.host.with(func() { host.address = address(9) })
		host.start()
		time.Sleep(time.Second)
		equal(t, "after the host is back at a new address", asker.silent(), nil)
		asker.wantRunning("web active 9")
	})
}

func TestMembersShowsOwnDisk(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		n := w.edge(100, 100)[0]
		equal(t, "before a measurement", must(n.Members(t.Context()))[0].Disk, nil)
		report := `{"offer_mib":400,"container_mib":150,"used_mib":380,"full":true}`
		equal(t, "write", os.WriteFile(filepath.Join(n.dir, edgeapi.DiskUseFile), []byte(report), 0o600), nil)
		members := must(n.Members(t.Context()))
		equal(t, "own", members[0].Disk, &edgeapi.Disk{OfferMiB: 400, ContainerMiB: 150, UsedMiB: 380, Full: true})
		equal(t, "another's", members[1].Disk, nil)
	})
}

func TestFollowAddress(t *testing.T) {
	const previous = "192.0.2.1"
	for name, test := range map[string]struct {
		link []string
		want string
	}{
		"new lease":          {[]string{"2001:db8::1/64", "192.0.2.9/24", "192.0.2.10/24"}, "192.0.2.9"},
		"additional address": {[]string{"192.0.2.9/24", "192.0.2.1/24"}, previous},
		"no lease yet":       {[]string{"169.254.3.4/16", "fe80::1/64"}, previous},
	} {
		var addresses []net.Addr
		for _, text := range test.link {
			ip, network, _ := net.ParseCIDR(text)
			addresses = append(addresses, &net.IPNet{IP: ip, Mask: network.Mask})
		}
		equal(t, name, follow(addresses, netip.MustParseAddr(previous)).String(), test.want)
	}
}
