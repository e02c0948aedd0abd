package e2e

import (
	"context"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/singlevm"
	"github.com/ciaocloud/ciao/singlevm/e2e/machinetest"
)

// A virtual machine is created, runs, is stopped, started and deleted, and at each of these steps
// something that it needs is killed; three lives have each victim at each step. It becomes what was
// asked for, in one QEMU or none, with the address, the MAC and the disk that it had; the quota is
// exact, and only the end of its log is left on the machine, or nothing after a purge.
func TestMachineVMUnderKills(t *testing.T) {
	require.Slow(t)
	if require.RanOnOwnMachine(t) {
		return
	}
	require.QEMU(t)
	l := &lives{underKills: newUnderKills(t, 3)}
	ctx, cancel := context.WithTimeout(t.Context(), 2*commandLimit)
	defer cancel()
	// It boots from an empty disk: nothing but its firmware runs, which is enough.
	_, err := l.blue.CreateWorkload(ctx, api.NewWorkload(mortal, cluster.Private, cluster.WorkloadSpec{
		Kind: cluster.KindVM, Requirements: cluster.Requirements{VCPUs: cluster.VCPU, MemoryMiB: 64}, StopGrace: cluster.Duration(100 * time.Millisecond),
		Volumes: []cluster.VolumeSpec{{SizeMiB: 8, Ephemeral: true}},
	}))
	if err != nil {
		t.Fatal(err)
	}
	order := []string{"launcher", "qemu", "cnci"}
	for n := range order {
		if l.purges = n == len(order)-1; l.purges {
			l.blue = l.blue.Purging()
		}
		began := time.Now()
		l.life(ctx, order)
		t.Logf("a life under kills of %v: %.1f s", order, time.Since(began).Seconds())
		order = slices.Concat(order[1:], order[:1])
	}
	l.cleanup()
	l.restored("the lives of a virtual machine under kills")
}

// mortal is what the virtual machine is called, and its workload.
const mortal = "mortal"

type lives struct {
	*underKills
	purges bool
}

// life takes a virtual machine from its creation to its end, with a kill at each step, in this
// order.
func (l *lives) life(ctx context.Context, order []string) {
	l.Helper()
	before := l.used(ctx)
	l.newInstance(ctx, mortal, order[0])
	born := l.carried(ctx, 1)
	for kind, found := range l.traces(born) {
		if len(found) == 0 {
			l.Errorf("no %s of the virtual machine are found: that none are left of it would show nothing", kind)
		}
	}
	held := map[string]float64{api.QuotaInstances: 1, api.QuotaVCPUs: 1, api.QuotaMemoryMiB: 64, api.QuotaDiskMiB: 8, api.QuotaVolumes: 1}
	for name, used := range before {
		held[name] += used
	}
	l.books(ctx, held)

	l.strike(order[1], func() {})
	l.reaches(ctx, mortal, cluster.Active)
	l.same(born, l.carried(ctx, 1))

	l.stop(ctx, mortal, order[2])
	l.same(born, l.carried(ctx, 0))
	volume := l.volume(ctx)
	disk := filepath.Join(volume, "disk.qcow2")
	l.tool("qemu-io", "-c", "write -P 0xc1 0 64k", disk)

	l.start(ctx, mortal, order[0])
	l.same(born, l.carried(ctx, 1))
	if said := l.tool("qemu-io", "-r", "-U", "-c", "read -P 0xc1 0 64k", disk); strings.Contains(said, "failed") {
		l.Errorf("after another start the disk has not what was written to it: %s", said)
	}
	l.books(ctx, held)

	l.delete(ctx, mortal, order[1])
	l.books(ctx, before)
	l.nothingOf(born, volume)
}

// carried waits until so many QEMUs run the virtual machine, of which there must never be two, and
// returns what the API says of it.
func (l *lives) carried(ctx context.Context, wanted int) api.Instance {
	l.Helper()
	i := l.instance(ctx, mortal)
	ours := func(p machinetest.Process) bool {
		return machinetest.Words(qemu.Binary)(p) && strings.Contains(p.Command(), i.ID)
	}
	machinetest.Eventually(l, "the virtual machine has the QEMU that it needs, and no other", settleLimit, func() bool {
		running := machinetest.Find(l, ours)
		if len(running) > 1 {
			l.Fatalf("%d QEMUs run one virtual machine: %+v", len(running), running)
		}
		return len(running) == wanted
	})
	return i
}

// same compares what a virtual machine must keep.
func (l *lives) same(before, now api.Instance) {
	l.Helper()
	of := func(i api.Instance) string {
		return fmt.Sprintf("%s on node %s with %s and %v", i.ID, i.Node, i.MAC, i.Addresses)
	}
	if of(before) != of(now) {
		l.Errorf("the virtual machine was %s, and is %s", of(before), of(now))
	}
}

// volume is the directory of the virtual machine's only one.
func (l *lives) volume(ctx context.Context) string {
	l.Helper()
	all, err := l.blue.Volumes(ctx)
	if err != nil || len(all) != 1 {
		l.Fatalf("the virtual machine has the volumes %+v, %v", all, err)
	}
	return filepath.Join(nodeAt(1).Directory(), "volumes", all[0].ID)
}

// books waits until so much of the quota is used: a volume goes a moment after its instance.
func (l *lives) books(ctx context.Context, want map[string]float64) {
	l.Helper()
	var diff string
	defer func() {
		if l.Failed() {
			l.Logf("the quota (- want, + used):\n%s", diff)
		}
	}()
	machinetest.Eventually(l, "the quota is exact", settleLimit, func() bool {
		diff = cmp.Diff(want, l.used(ctx))
		return diff == ""
	})
}

// traces are what is on the machine that is named by an instance's id.
func (l *lives) traces(i api.Instance) map[string][]string {
	l.Helper()
	groups, err := machinetest.GroupsOf([]string{i.ID})
	if err != nil {
		l.Fatal(err)
	}
	found := map[string][]string{"control groups": groups, "files": filesOf(i.ID), "processes": nil, "links": nil}
	for _, p := range machinetest.Find(l, func(p machinetest.Process) bool { return strings.Contains(p.Command(), i.ID) }) {
		found["processes"] = append(found["processes"], p.Command())
	}
	for line := range strings.Lines(l.tool("ip", "-n", network.NodeNamespace(singlevm.ClusterName, i.Node), "-o", "link")) {
		if strings.Contains(line, i.ID) {
			found["links"] = append(found["links"], line)
		}
	}
	return found
}

// nothingOf waits until there is no trace of an instance but its kept log, and its volume is gone.
func (l *lives) nothingOf(i api.Instance, volume string) {
	l.Helper()
	var left, want map[string][]string
	if !l.purges {
		want = map[string][]string{"files": {filepath.Join(nodeAt(1).Directory(), "kept-logs", i.ID+"."+i.Tenant)}}
	}
	defer func() {
		if l.Failed() {
			l.Logf("left of the virtual machine: %q", left)
		}
	}()
	machinetest.Eventually(l, "nothing is left of the deleted virtual machine", settleLimit, func() bool {
		left = l.traces(i)
		maps.DeleteFunc(left, func(_ string, found []string) bool { return len(found) == 0 })
		return maps.EqualFunc(left, want, slices.Equal) && !exists(volume)
	})
}

// filesOf are the cluster's files and directories that are named by an id.
func filesOf(id string) (found []string) {
	_ = filepath.WalkDir(singlevm.DefaultDirectory, func(path string, _ fs.DirEntry, err error) error {
		if err == nil && strings.Contains(filepath.Base(path), id) {
			found = append(found, path)
		}
		return nil // others go meanwhile
	})
	return found
}
