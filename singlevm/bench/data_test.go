package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/singlevm"
)

const (
	fileBytes = 16 << 10
	manyFiles = 20_000
	// repeats is how often a round measures operations that take less than a second.
	repeats = 7
)

// BenchmarkData measures deletions, snapshots, backups, restores, resizing, moves and a database in
// Ceph, each beside its baseline. BASELINE names another checkout, whose deletions and command are
// then measured too.
func BenchmarkData(b *testing.B) {
	require.Command(b, "restic", "qemu-img")
	if root := os.Getenv("BASELINE"); root != "" {
		b.Run("Command", func(b *testing.B) { benchmarkCommand(b, root) })
		b.Run("DeletionOfBaseline", func(b *testing.B) {
			m := newMachine(b)
			m.root = root
			newDataCluster(m).deletion(false)
		})
	}
	b.Run("Ceph", benchmarkCeph) // on a cluster of its own
	d := newDataCluster(newMachine(b))
	for _, part := range []struct {
		name    string
		measure func(dataCluster)
	}{
		{"Deletion", func(d dataCluster) { d.deletion(true) }},
		{"Directory", dataCluster.directory},
		{"OneFile", dataCluster.oneFile},
		{"Disk", dataCluster.disk},
		{"ResizeContainer", dataCluster.resizeContainer},
		{"ResizeDisk", dataCluster.resizeDisk},
		{"MoveContainer", dataCluster.moveContainer}, // the moves come last, because they add a node
		{"MoveLive", dataCluster.moveLive},
	} {
		b.Run(part.name, func(b *testing.B) { part.measure(dataCluster{b, &machine{b, d.m.root}, d.tenant}) })
	}
}

// benchmarkCommand compares the size and the start-up time of ciao with those of another checkout.
func benchmarkCommand(b *testing.B, root string) {
	var took medians
	sides := map[string]*machine{"": thisMachine(b), "baseline-": {b, root}}
	for _, m := range sides { // a program that the linker has just written starts more slowly than its copy
		installed := b.TempDir()
		m.run("install", "-D", m.program("ciao"), filepath.Join(installed, "bin", "ciao"))
		m.root = installed
	}
	syscall.Sync()
	for b.Loop() {
		for range 20 * repeats {
			for side, m := range sides {
				info, err := os.Stat(m.program("ciao"))
				require.NoError(b, err)
				took.add(side+"MiB", mebibytes(info.Size()))
				took.add(side+"start-ms", m.run(m.program("ciao"), "--version").Seconds()*1000)
			}
		}
	}
	took.ratio("size-x", "MiB", "baseline-MiB")
	took.ratio("start-x", "start-ms", "baseline-start-ms")
	took.report(b)
}

func (m *medians) ratio(name, of, to string) { m.add(name, m.of(of)/m.of(to)) }

// dataCluster is a cluster with a tenant that runs the container keeper.
type dataCluster struct {
	*testing.B
	m      *machine
	tenant *client.Client
}

func newDataCluster(m *machine) dataCluster {
	m.singlevm("setup")
	return dataCluster{m.TB.(*testing.B), m, m.tenant(m.Context(), m.operator(), "busybox")}
}

// must returns a function's result, and ends the benchmark on its error.
func must[T any](result T, err error) func(testing.TB) T {
	return func(tb testing.TB) T {
		tb.Helper()
		require.NoError(tb, err)
		return result
	}
}

func (d dataCluster) launch(request api.CreateInstances) api.Instance {
	made := must(d.tenant.CreateInstances(d.Context(), request))(d)
	return must(d.tenant.Wait(d.Context(), made, client.Active, nil))(d)[0]
}

func (d dataCluster) remove(instance api.Instance) {
	starter{B: d.B, tenant: d.tenant}.remove(d.Context(), []api.Instance{instance})
}

// mounted creates volumes, and starts a container that has them.
func (d dataCluster) mounted(count int) (volumes []api.Volume, user api.Instance) {
	request := api.CreateInstances{Workload: "busybox"}
	for i := range count {
		volumes = append(volumes, must(d.tenant.CreateVolume(d.Context(), api.CreateVolume{SizeMiB: 512}))(d))
		request.Volumes = append(request.Volumes, api.InstanceVolume{Volume: volumes[i].ID, Target: fmt.Sprint("/volume", i)})
	}
	return volumes, d.launch(request)
}

// onNode returns the path of a volume's directory "files" or its file "disk.qcow2".
func onNode(v api.Volume, name string) string {
	return filepath.Join(singlevm.DefaultDirectory, "launcher", "volumes", v.ID, name)
}

// noise is data that can be neither compressed nor deduplicated.
func noise() io.Reader {
	return rand.NewChaCha8([32]byte(fmt.Appendf(nil, "%032x", rand.Uint64())))
}

// fill writes files into a volume, a hundred to a directory, and syncs them.
func (d dataCluster) fill(v api.Volume, files, bytes int) {
	source, content := noise(), make([]byte, bytes)
	for i := range files {
		directory := filepath.Join(onNode(v, "files"), fmt.Sprint(i/100))
		if i%100 == 0 {
			require.NoError(d, os.Mkdir(directory, 0o755))
		}
		must(io.ReadFull(source, content))(d)
		require.NoError(d, os.WriteFile(filepath.Join(directory, fmt.Sprint(i)), content, 0o644))
	}
	syscall.Sync()
}

// deletion times the deletion of detached volumes with one file and with many, until they are gone.
func (d dataCluster) deletion(alsoPurge bool) {
	ways := map[string]*client.Client{"": d.tenant}
	if alsoPurge {
		ways["purge-"] = d.tenant.Purging()
	}
	var took medians
	for d.Loop() {
		for _, size := range []struct {
			name           string
			files, repeats int
		}{{"small-ms", 1, repeats}, {"small-ms", 1, repeats}, {"large-ms", manyFiles / 4, 3}, {"small-ms", 1, repeats}} {
			volumes, user := d.mounted(size.repeats * len(ways))
			d.remove(user)
			for range size.repeats {
				for way, tenant := range ways {
					d.fill(volumes[0], size.files, fileBytes)
					took.add(way+size.name, timeDeletion(d.Context(), d, tenant, volumes[0])*1000)
					volumes = volumes[1:]
				}
			}
		}
	}
	if alsoPurge {
		took.ratio("small-x", "small-ms", "purge-small-ms")
		took.ratio("large-x", "large-ms", "purge-large-ms")
	}
	took.report(d.B)
}

func timeDeletion(ctx context.Context, tb testing.TB, tenant *client.Client, v api.Volume) float64 {
	begun := time.Now()
	require.NoError(tb, tenant.DeleteVolume(ctx, v.ID))
	for { // AwaitNoVolume polls too slowly
		_, err := tenant.Volume(ctx, v.ID)
		if errors.Is(err, cluster.ErrNotFound) {
			return time.Since(begun).Seconds()
		}
		require.NoError(tb, err)
		time.Sleep(time.Millisecond)
	}
}
