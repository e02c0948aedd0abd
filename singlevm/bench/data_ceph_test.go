package bench

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/bat/programs"
	"github.com/ciaocloud/ciao/bat/programs/programstest"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/node/driver/container"
	"github.com/ciaocloud/ciao/cluster/node/storage/ceph/cephtest"
	"github.com/ciaocloud/ciao/cluster/node/storage/ceph/miniceph"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/singlevm"
	"github.com/ciaocloud/ciao/singlevm/e2e/machinetest"
)

const databaseService = "bank-db"

// benchmarkCeph measures PostgreSQL from a Compose file, with its volume in Ceph.
func benchmarkCeph(b *testing.B) {
	require.Ceph(b)
	m := newMachine(b)
	m.run(m.program("singlevm"), "setup", "--ceph", "--nodes", "3")
	m.run("docker", "load", "-i", programstest.Image(b, programs.PostgreSQL).Archive)
	m.run("sh", "-ec", `eval "$(bin/singlevm env)"; ciao compose -f singlevm/e2e/testdata/database/compose.yaml up -d --wait`)
	tenant := m.operator().ForTenant("blue")
	d := dataCluster{b, m, tenant}
	d.initializePgbench(containerOf(d.database()))
	b.Run("Pgbench", func(b *testing.B) { dataCluster{b, &machine{b, m.root}, tenant}.cephPgbench() })
	b.Run("Failover", func(b *testing.B) { dataCluster{b, &machine{b, m.root}, tenant}.cephFailover() })
}

func containerOf(i api.Instance) string { return container.Name(i.Node, i.ID) }

// database waits until the service has one instance, and that is ready.
func (d dataCluster) database() api.Instance {
	var all []api.Instance
	d.m.await("the database is ready", func() bool {
		all = must(d.tenant.Instances(d.Context(), client.InstanceFilter{Service: databaseService}))(d)
		return len(all) == 1 && all[0].Ready
	})
	return all[0]
}

func (d dataCluster) initializePgbench(name string) {
	d.m.run("docker", "exec", name, "sh", "-c", "until pg_isready; do sleep 1; done; pgbench -U postgres --initialize --scale 4 --init-steps dtGvp postgres")
	d.m.run("docker", "exec", name, "sync", "-f", "/var/lib/postgresql/data") // the image runs initdb --no-sync
}

func (d dataCluster) pgbench(name string, seconds int) *exec.Cmd {
	return exec.CommandContext(d.Context(), "docker", "exec", name, "pgbench", "-U", "postgres", "--client", "4", "--time", fmt.Sprint(seconds), "postgres")
}

// cephPgbench takes turns with a plain container on an image of the same size, mapped by hand.
func (d dataCluster) cephPgbench() {
	const byHand = "by-hand"
	directory := d.mapByHand(byHand, must(d.tenant.Volumes(d.Context()))(d)[0].SizeMiB)
	d.m.run("docker", "run", "--detach", "--name", byHand, "--network", "none", "--volume", directory+":/var/lib/postgresql/data", "ciao-postgresql:local")
	d.Cleanup(func() { d.m.run("docker", "rm", "--force", byHand) })
	d.initializePgbench(byHand)
	sides := []struct{ unit, container string }{{"tps", containerOf(d.database())}, {"by-hand-tps", byHand}}
	var took medians
	for d.Loop() {
		for range repeats {
			for _, side := range sides {
				var tps float64
				_, figure, _ := strings.Cut(string(must(d.pgbench(side.container, 8).Output())(d)), "tps = ")
				must(fmt.Sscan(figure, &tps))(d)
				took.add(side.unit, tps)
			}
			slices.Reverse(sides)
		}
	}
	d.Logf("%.0f and, by hand, %.0f", took.values["tps"], took.values["by-hand-tps"])
	took.ratio("tps-x", "tps", "by-hand-tps")
	took.report(d.B)
}

// mapByHand mounts a new image through qemu-storage-daemon and a loop device, as singlevm's nodes
// do, and returns a directory in it.
func (d dataCluster) mapByHand(image string, sizeMiB int64) string {
	ceph := cephtest.Use(miniceph.Cluster{Directory: filepath.Join(singlevm.DefaultDirectory, "ceph")})
	ceph.RBD(d, "create", "--size", fmt.Sprint(sizeMiB), "--image-feature", "layering", cephtest.Pool+"/"+image)
	export, _ := ceph.File(d, image)
	point := d.TempDir()
	device := strings.TrimSpace(string(must(exec.Command("losetup", "--find", "--show", "--direct-io=on", export).Output())(d)))
	d.Cleanup(func() { d.m.run("losetup", "--detach", device) })
	d.m.run("mke2fs", "-q", "-t", "ext4", "-E", "nodiscard,lazy_journal_init=1", device)
	d.m.run("mount", "-o", "noinit_itable", device, point) // no writes in the background
	d.Cleanup(func() { d.m.run("umount", point) })
	return filepath.Join(point, "files")
}

// cephFailover powers the database's node off under pgbench, and times the first commit at the
// published port. It is seen up to a second late.
func (d dataCluster) cephFailover() {
	grace := time.Duration(must(config.Load(filepath.Join(singlevm.DefaultDirectory, "cluster.yaml")))(d).Controller.NodeGrace)
	var took medians
	for d.Loop() {
		for range 3 {
			old := d.database()
			number := must(d.tenant.Node(d.Context(), old.Node))(d).Labels["number"]
			// The time of the recovery depends on the writes since the last checkpoint.
			d.m.run("docker", "exec", containerOf(old), "psql", "-U", "postgres", "-c", "checkpoint")
			load := d.pgbench(containerOf(old), 3600)
			require.NoError(d, load.Start())
			time.Sleep(10 * time.Second)
			begun := time.Now()
			d.m.run(d.m.program("singlevm"), "node", "stop", number)
			_ = load.Wait() // it was killed
			d.m.await("PostgreSQL commits", func() bool {
				time.Sleep(100 * time.Millisecond)
				return machinetest.PostgresCommits(d.Context(), d.tenant, databaseService) == nil
			})
			took.add("answer-s", time.Since(begun).Seconds())
			d.m.run(d.m.program("singlevm"), "node", "heal", number)
			d.m.await("the node is back", func() bool {
				n := must(d.tenant.Node(d.Context(), old.Node))(d)
				return n.State == cluster.NodeReady && slices.Contains(n.Storages, cluster.StorageCeph)
			})
		}
	}
	d.Logf("%.1f s", took.values["answer-s"])
	took.add("after-grace-s", took.of("answer-s")-grace.Seconds())
	took.report(d.B)
}
