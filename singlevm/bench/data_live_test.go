package bench

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/seed"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/internal/wait"
)

// ticking fills 64 MiB of its second disk and keeps rewriting them. Meanwhile it counts on its
// console.
const ticking = `#cloud-config
bootcmd:
- |
  dd if=/dev/urandom of=/dev/vdb bs=1M count=64 conv=fsync
  (n=0; while n=$((n + 1)); do dd if=/dev/urandom of=/dev/vdb bs=256k count=1 seek=$((n % 256)) conv=fsync 2>/dev/null; usleep 200000; done) &
  (n=0; while n=$((n + 1)); do echo "tick $n."; usleep 10000; done) &
`

const (
	liveMoves   = 5
	liveDiskMiB = 1024 // of both disks; the size of the image
)

// moveLive compares live moves with migrations of bare QEMU over Unix sockets, of the same guest.
func (d dataCluster) moveLive() {
	nodes := d.twoNodes()
	must(d.tenant.CreateWorkload(d.Context(), api.CreateWorkload{
		Name: "ticking", Kind: cluster.KindVM, Image: "tiny", CloudInit: ticking, StopGrace: "1s",
		Requirements: api.Requirements{VCPUs: 1, MemoryMiB: 128, DiskMiB: liveDiskMiB},
		Volumes:      []api.VolumeSpec{{SizeMiB: liveDiskMiB}},
	}))(d)
	var took medians
	for d.Loop() {
		vm := d.launch(api.CreateInstances{Workload: "ticking"})
		var logs []string
		for _, directory := range launchers {
			logs = append(logs, filepath.Join(directory, "instances", vm.ID, "vm", "output"))
		}
		at := slices.Index(nodes, vm.Node)
		for range liveMoves {
			at = 1 - at
			d.migration(&took, "", logs, func() { d.move(vm.ID, nodes[at]) })
		}
		d.remove(vm)

		bare := d.bootBare()
		for range liveMoves {
			directory := d.TempDir()
			logs := []string{filepath.Join(bare.directory, bareConsole), filepath.Join(directory, bareConsole)}
			d.migration(&took, "bare-", logs, func() { bare = bare.migrate(directory) })
		}
		bare.stop()
	}
	took.ratio("time-x", "s", "bare-s")
	took.ratio("pause-x", "pause-ms", "bare-pause-ms")
	took.report(d.B)
}

// migration times a move until it has returned and the guest counts again. Its pause is the longest
// time in which no console log has got a higher count.
func (d dataCluster) migration(took *medians, prefix string, logs []string, move func()) {
	var count, longest atomic.Int64
	var watcher sync.WaitGroup
	ctx, cancel := context.WithCancel(d.Context())
	defer watcher.Wait()
	defer cancel()
	watcher.Go(func() {
		for last := time.Now(); wait.Sleep(ctx, 5*time.Millisecond) == nil; {
			if now := lastTick(logs); now > count.Load() {
				longest.Store(max(longest.Load(), int64(time.Since(last))))
				count.Store(now)
				last = time.Now()
			}
		}
	})
	counts := func(more int64) {
		wanted := count.Load() + more
		d.m.await("the guest counts", func() bool { return count.Load() >= wanted })
	}
	counts(1)
	syscall.Sync()
	counts(20)
	longest.Store(0)
	begun := time.Now()
	move()
	counts(2) // the first may be from the source
	took.add(prefix+"s", time.Since(begun).Seconds())
	took.add(prefix+"pause-ms", time.Duration(longest.Load()).Seconds()*1000)
}

var tick = regexp.MustCompile(`tick (\d+)\.`)

// lastTick returns the highest count at the ends of the logs that exist.
func lastTick(logs []string) (highest int64) {
	for _, log := range logs {
		file, err := os.Open(log)
		if err != nil {
			continue
		}
		end := make([]byte, 256)
		if info, err := file.Stat(); err == nil {
			_, _ = file.ReadAt(end, max(0, info.Size()-int64(len(end)))) // it may be shorter
		}
		file.Close()
		for _, match := range tick.FindAllSubmatch(end, -1) {
			count, _ := strconv.ParseInt(string(match[1]), 10, 64) // it has only digits
			highest = max(highest, count)
		}
	}
	return highest
}

// bareGuest is the guest in a QEMU without a cluster.
type bareGuest struct {
	dataCluster
	machine   qemu.Machine
	directory string
	sockets   string
	process   qemu.Process
	monitor   *qemu.Monitor
}

var bareDisks = []string{"disk0", "disk1"} // names of files and of block nodes

func (d dataCluster) bootBare() bareGuest {
	const mac = "02:00:00:00:00:01"
	v, directory := newBareVM(d.B), d.TempDir()
	iso := filepath.Join(directory, "seed.iso")
	require.NoError(d, image.Overlay(d.Context(), v.tiny, filepath.Join(directory, bareDisks[0]), liveDiskMiB<<20))
	require.NoError(d, seed.Write(iso, seed.Seed{InstanceID: "bench", Hostname: "bench", UserData: []byte(ticking), Interface: seed.Interface{Name: "eth0", MAC: mac}}))
	return d.startBare(directory, qemu.Machine{
		Name:        "bench",
		Accelerator: v.accelerator,
		VCPUs:       1,
		MemoryMiB:   128,
		Padded:      v.accelerator.Kind != qemu.KVM,
		Balloon:     true,
		PanicExit:   true,
		Seed:        iso,
		NICs:        []qemu.NIC{{MAC: mac, User: &qemu.UserNet{Restrict: true}}},
	})
}

// startBare creates the missing disks in a directory, and starts a machine with them.
func (d dataCluster) startBare(directory string, machine qemu.Machine) bareGuest {
	g := bareGuest{dataCluster: d, machine: machine, directory: directory, sockets: must(qemu.SocketDir(directory))(d)}
	for _, name := range bareDisks {
		path := filepath.Join(directory, name)
		if _, err := os.Stat(path); err != nil {
			d.m.run("qemu-img", "create", "-f", "qcow2", path, fmt.Sprint(liveDiskMiB, "M"))
		}
		machine.Disks = append(machine.Disks, qemu.Disk{Path: path})
	}
	machine.Monitors, machine.Console = []string{filepath.Join(g.sockets, "qmp")}, qemu.Console{Log: filepath.Join(directory, bareConsole)}
	g.process = must(qemu.Start(d.Context(), qemu.Launch{Dir: directory, Machine: machine}))(d)
	g.monitor = must(qemu.Dial(d.Context(), machine.Monitors[0]))(d)
	return g
}

func (g bareGuest) execute(command string, args any) {
	require.NoError(g, g.monitor.Execute(g.Context(), command, args, nil))
}

// awaitJobs waits until QEMU has a number of block jobs, which are all ready.
func (g bareGuest) awaitJobs(count int) {
	type job struct{ Ready bool }
	g.m.await(fmt.Sprint(count, " mirrors are ready"), func() bool {
		var jobs []job
		require.NoError(g, g.monitor.Execute(g.Context(), "query-block-jobs", nil, &jobs))
		return len(jobs) == count && !slices.Contains(jobs, job{Ready: false})
	})
}

func (g bareGuest) awaitMigration(reached func(qemu.Migration) bool) {
	require.NoError(g, g.monitor.AwaitMigration(g.Context(), nil, func(m qemu.Migration) (bool, error) { return reached(m), m.Err() }))
}

// migrate mirrors the disks over NBD to a new QEMU, migrates the guest, and ends the old QEMU.
func (g bareGuest) migrate(directory string) bareGuest {
	g.machine.Incoming = true
	to := g.startBare(directory, g.machine)
	nbd, state := filepath.Join(to.sockets, "nbd"), object{"uri": "unix:" + filepath.Join(to.sockets, "state")}
	to.execute("nbd-server-start", object{"addr": object{"type": "unix", "data": object{"path": nbd}}})
	for _, disk := range bareDisks {
		to.execute("block-export-add", object{"type": "nbd", "id": "export-" + disk, "node-name": disk, "writable": true})
		g.execute("blockdev-add", object{"driver": "nbd", "node-name": "to-" + disk, "server": object{"type": "unix", "path": nbd}, "export": disk, "discard": "unmap"})
		g.execute("blockdev-mirror", object{"job-id": "mirror-" + disk, "device": disk, "target": "to-" + disk, "sync": "full"})
	}
	g.awaitJobs(len(bareDisks))

	events := object{"capability": "events", "state": true}
	to.execute("migrate-set-capabilities", object{"capabilities": []object{events}})
	to.execute("migrate-incoming", state)
	g.execute("migrate-set-capabilities", object{"capabilities": []object{events, {"capability": "pause-before-switchover", "state": true}}})
	g.execute("migrate-set-parameters", object{"max-bandwidth": int64(64) << 30})
	g.execute("migrate", state)
	g.awaitMigration(qemu.Migration.Held)
	for _, disk := range bareDisks { // this completes a mirror that is ready
		g.execute("block-job-cancel", object{"device": "mirror-" + disk})
	}
	g.awaitJobs(0)
	require.NoError(g, g.monitor.SwitchOver(g.Context()))
	to.awaitMigration(qemu.Migration.Completed)
	to.execute("nbd-server-stop", nil)
	require.NoError(g, to.monitor.Continue(g.Context()))
	g.stop()
	return to
}

func (g bareGuest) stop() {
	g.monitor.Close()
	must(g.process.Stop(g.Context(), filepath.Join(g.sockets, "qmp"), qemu.Limits{Quit: 10 * time.Second}))(g)
	require.NoError(g, os.RemoveAll(g.sockets))
}
