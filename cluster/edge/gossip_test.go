package edge

import (
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/edge/view"
)

func TestFirstMemberMayDisappear(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		nodes := w.edge(0, 0, 100)
		nodes[0].kill()
		newcomer := w.add(nodes[1], 0)
		newcomer.mustRun(container("web", 100))
		newcomer.wantRunning("web active 3")
	})
}

func TestFreedRoomIsGossipedAtOnce(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		nodes := w.edge(0, 100)
		nodes[0].mustRun(container("web", 100))
		equal(t, "stop", nodes[0].stop("web"), nil)
		nodes[0].restart() // it swaps before the host's next round
		equal(t, "free MiB", must(nodes[0].Members(t.Context()))[1].Free.MemoryMiB, 100)
	})
}

func TestLongPartitionHeals(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		nodes := w.edge(100, 0, 100, 0)
		time.Sleep(view.Interval)
		w.network.Partition(nodes[0].address, nodes[1].address)
		time.Sleep(view.MaxAge + time.Minute)
		equal(t, "members in the view", len(must(nodes[1].Members(t.Context()))), 2)
		nodes[1].mustRun(container("left", 100))
		nodes[3].mustRun(container("right", 100))
		w.network.Partition()
		time.Sleep((recallEvery + 5) * view.Interval)
		equal(t, "known", nodes[1].knows(), []int{1, 3, 4})
		nodes[1].wantRunning("left active 1")
		nodes[3].wantRunning("right active 3")
	})
}

func TestAllMembersRestart(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		nodes := w.edge(0, 100, 200)
		nodes[0].mustRun(container("old", 100))
		for _, n := range nodes {
			n.kill()
		}
		time.Sleep(time.Hour)
		nodes[2].start()
		nodes[1].start()
		time.Sleep(time.Second)
		nodes[0].start() // it created the edge, so it has only the addresses that it stored
		nodes[0].mustRun(container("new", 200))
		nodes[0].wantRunning("new active 3", "old active 2")
	})
}

func TestAddressChanges(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		nodes := w.edge(100, 200)
		asker, mover := nodes[0], nodes[1]
		asker.mustRun(container("far", 200))
		mover.kill()

		// A new member at the old address says nothing about the old one's containers.
		w.add(asker, 0, func(n *node) { n.address = mover.address })
		equal(t, "listed", asker.listed(), []string{"far missing 2"})
		wantError(t, asker.stop("far"), cluster.ErrUnavailable, "another member has its address")

		mover.host.with(func() { mover.address = address(9) })
		w.repair()
		asker.wantRunning()
		asker.mustRun(container("far", 200), container("near", 100))

		for i, n := range []*node{asker, mover} {
			n.kill()
			<-n.daemon.Load().done
			n.host.with(func() { n.address = address(11 + i) })
			w.repair()
		}
		asker.wantRunning("far active 12", "near active 11")
	})
}

// In a large edge, a host and its asker are rarely among each other's 64 addresses.
func TestMovedHostTellsItsAskers(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		nodes := w.edge(100, 0)
		host, asker := nodes[0], nodes[1]
		asker.mustRun(container("web", 100))
		host.kill()
		<-host.daemon.Load().done
		stored := must(readFile[addresses](host.dir, addressesFile))
		equal(t, "write", writeFile(host.dir, addressesFile, addresses{Askers: stored.Askers}), nil)
		host.host.with(func() { host.address = address(9) })

		w.network.Partition(asker.address) // the first attempt fails
		host.start()
		time.Sleep(time.Minute)
		w.network.Partition()
		time.Sleep(2 * time.Minute)
		asker.wantRunning("web active 9")
	})
}

func TestUndialableMemberAsksButHostsNothing(t *testing.T) {
	for name, hide := range map[string]func(*node){
		"NAT":      func(n *node) { n.source = address(99) },
		"firewall": func(n *node) { n.firewalled = true },
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				open := w.edge(100)[0]
				hidden := w.add(open, 50, hide)
				equal(t, "it knows", must(hidden.Members(t.Context()))[0].Unreachable, true)
				hidden.mustRun(container("web", 100))
				hidden.wantRunning("web active 1")
				equal(t, "dialable members", open.knows(), nil)
			})
		})
	}
}
