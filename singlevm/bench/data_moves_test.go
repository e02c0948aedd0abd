package bench

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/singlevm"
)

// stamping rewrites 32 MiB as it stops, so every last pass has those to copy. It records the
// machine's uptime after that, and when it starts.
const stamping = `stamp() { read now rest </proc/uptime; echo $now >>/volume/stamps; }
trap 'dd if=/dev/urandom of=/volume/changed bs=1M count=32 conv=fsync; stamp; exit' TERM
stamp; while :; do sleep 3600 & wait $!; done`

// launchers are the directories of the first two nodes.
var launchers = []string{filepath.Join(singlevm.DefaultDirectory, "launcher"), filepath.Join(singlevm.DefaultDirectory, "nodes", "2", "launcher")}

// twoNodes adds a second node if there is none, and returns both ids in order.
func (d dataCluster) twoNodes() []string {
	if _, err := os.Stat(launchers[1]); err != nil {
		d.m.run(d.m.program("singlevm"), "node", "add")
	}
	nodes := must(d.tenant.Nodes(d.Context(), string(cluster.Compute)))(d)
	if nodes[0].Hostname != must(os.Hostname())(d) {
		slices.Reverse(nodes)
	}
	return []string{nodes[0].ID, nodes[1].ID}
}

func (d dataCluster) move(instance, to string) api.Move {
	m := must(d.tenant.CreateMove(d.Context(), api.NewMove{Instance: instance, To: to}))(d)
	return must(d.tenant.WaitMove(d.Context(), m.ID, nil))(d)
}

// moveContainer compares a container's downtime in a move with that in a restart, plus rsync of the
// same change. Then it has ten times the unchanged bytes in as many files.
func (d dataCluster) moveContainer() {
	require.Command(d, "rsync")
	nodes, workload := d.twoNodes(), recipe
	workload.Name, workload.Visibility, workload.Command, workload.StopGrace = "stamping", "", []string{"sh", "-c", stamping}, "1m"
	workload.Requirements = api.Requirements{VCPUs: 1, MemoryMiB: 128}
	must(d.tenant.CreateWorkload(d.Context(), workload))(d)
	var took medians
	for d.Loop() {
		d.downtimes(&took, "", nodes, 64<<10)
		d.downtimes(&took, "tenfold-", nodes, 640<<10)
	}
	took.add("downtime-x", took.of("downtime-s")/(took.of("restart-s")+took.of("rsync-s")))
	took.add("downtime-synced-x", took.of("downtime-s")/(took.of("restart-s")+took.of("rsync-synced-s")))
	took.ratio("tenfold-x", "tenfold-downtime-s", "downtime-s")
	took.report(d.B)
}

// downtimes restarts and moves a container whose volume has 500 unchanged files of a size.
func (d dataCluster) downtimes(took *medians, prefix string, nodes []string, bytes int) {
	v := must(d.tenant.CreateVolume(d.Context(), api.CreateVolume{SizeMiB: 512}))(d)
	i := d.launch(api.CreateInstances{Workload: "stamping", Volumes: []api.InstanceVolume{{Volume: v.ID, Target: "/volume"}}})
	starts := 0
	started := func(node int) (downtime float64) {
		var stamps []string
		starts++
		d.m.await("the container has started", func() bool {
			text, _ := os.ReadFile(filepath.Join(launchers[node], "volumes", v.ID, "files", "stamps")) // it may not exist yet
			stamps = strings.Fields(string(text))
			return len(stamps) == 2*starts-1
		})
		must(d.tenant.Wait(d.Context(), []api.Instance{i}, client.Active, nil))(d)
		var stopped, resumed float64
		if starts > 1 {
			must(fmt.Sscan(strings.Join(stamps[len(stamps)-2:], " "), &stopped, &resumed))(d)
		}
		return resumed - stopped
	}
	if started(slices.Index(nodes, i.Node)); i.Node != nodes[0] {
		d.move(i.ID, nodes[0])
		started(0)
	}
	d.fill(v, 500, bytes)
	rsync := []string{"--archive", onNode(v, "files") + "/", d.TempDir()}
	d.m.run("rsync", rsync...)
	for range 3 {
		syscall.Sync()
		must(d.tenant.RestartInstance(d.Context(), i.ID))(d) // as `ciao restart instance` does
		took.add(prefix+"restart-s", started(0))
		begun := time.Now()
		took.add(prefix+"rsync-s", d.m.run("rsync", rsync...).Seconds())
		syscall.Sync() // a move's copy is durable
		took.add(prefix+"rsync-synced-s", time.Since(begun).Seconds())
		for _, node := range []int{1, 0} {
			d.move(i.ID, nodes[node])
			took.add(prefix+"downtime-s", started(node))
			syscall.Sync()
		}
	}
	d.remove(i)
}
