package host

import (
	"cmp"
	"fmt"
	"os"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	"github.com/ciaocloud/ciao/internal/require"
)

// start runs a container, and returns its instance.
func (w *world) start(asker, name string) api.Instance {
	w.t.Helper()
	_, statuses := w.run(asker, container(name))
	i, err := w.client.Instance(w.ctx, statuses[0].ID)
	require.NoError(w.t, err)
	return i
}

// inherit leaves a container and its ledger as releases without named networks did.
func (w *world) inherit(asker, name string) (edgeapi.Placement, api.Instance) {
	w.t.Helper()
	p := placement(container(name))
	require.NoError(w.t, w.createContainer(w.ctx, key{asker, p.ID}, guest{Name: name, Instance: name}, p.Containers[0]))
	text := fmt.Sprintf(`{"placements":{%q:{"phase":"placed","containers":[{"name":%q,"instance":%[2]q,"image":"busybox"}]}}}`, p.ID, name)
	require.NoError(w.t, os.WriteFile(w.ledger.file(asker), []byte(text), 0o600))
	w.restart()
	i, err := w.client.Instance(w.ctx, name)
	require.NoError(w.t, err)
	return p, i
}

func TestEachAskerHasItsOwnNetworkAndNames(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	db, app := w.start(ann, "db"), w.start(ann, "app")
	if db.Subnet != app.Subnet {
		t.Error("one asker's containers are in two subnets")
	}
	_, group := w.run(bob, container("app"), container("db"))
	for _, s := range group {
		i, err := w.client.Instance(w.ctx, s.ID)
		require.NoError(t, err)
		if i.Subnet == db.Subnet || cmp.Or(i.DNSName, i.Name) != s.Name {
			t.Errorf("the other asker's %s: %+v", s.Name, i)
		}
	}
	// `stop --force` lets an asker use a name again
	if again := w.start(bob, "db"); again.DNSName != "" || again.Name == "db" {
		t.Errorf("two containers of one network resolve as db: %+v", again)
	}
	w.refuses(bob, placement(container("db"), container("cache")), "another container there is named db")
}

func TestCNCIsTakeTheMachinesMemory(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.start(ann, "a")
	w.start(bob, "b")
	offer, err := w.Offer(w.ctx)
	if want := int64(cluster.MaxMemoryMiB - 2*8 - cnciMemoryMiB); err != nil || offer.Free.MemoryMiB != want {
		t.Errorf("the offer is %+v (%v), want %d MiB", offer, err, want)
	}
}

func TestContainersOfEarlierReleases(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	first, db := w.inherit(ann, "db")
	if w.start(bob, "new").Subnet == db.Subnet {
		t.Error("a new asker has joined the default network")
	}
	if w.start(ann, "app").Subnet != db.Subnet {
		t.Error("the only asker of the default network cannot reach its old container")
	}
	second, _ := w.inherit("cccc", "old")
	if w.start(ann, "late").Subnet == db.Subnet {
		t.Error("a container has joined a network that askers share")
	}
	w.sweepLater()
	w.has("app", "db", "late", "new", "old")
	require.NoError(t, w.stop(ann, first))
	require.NoError(t, w.stop("cccc", second))
	w.has("app", "late", "new")
}
