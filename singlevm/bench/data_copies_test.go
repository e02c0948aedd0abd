package bench

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/singlevm/e2e/machinetest"
)

const (
	diskBytes     = 4 << 30
	diskDataBytes = 512 << 20
	password      = "benchmark"
)

// directory copies a running container's volume, and then one with ten times the files and bytes.
// The larger one is compared with bare restic, with restic after cp, and with a backup that reads
// the live files as bare restic does.
func (d dataCluster) directory() {
	live := recipe
	live.Name, live.Visibility, live.Snapshot = "live", "", &cluster.SnapshotOptions{Pause: new(false)}
	must(d.tenant.CreateWorkload(d.Context(), live))(d)
	var took medians
	for d.Loop() {
		for _, size := range []struct {
			prefix string
			files  int
		}{{"tenth-", manyFiles / 10}, {"", manyFiles}} {
			volumes, user := d.mounted(1)
			d.fill(volumes[0], size.files, fileBytes)
			r := d.newRepositories()
			d.snapshot(&took, size.prefix, volumes[0])
			r.backUpAndRestore(&took, size.prefix, volumes[0])
			d.remove(user)
			if size.prefix != "" {
				continue
			}
			files, copied := onNode(volumes[0], "files"), d.TempDir()
			for _, step := range []string{"backup", "again"} {
				r.bare(&took, "bare-"+step, nil, "restic", "backup", files)
				r.bare(&took, "copy-"+step, nil, "cp", "--archive", "--update", files, copied)
			}
			r.bare(&took, "bare-restore", nil, "restic", "restore", "latest", "--target", d.TempDir())
			r.bare(&took, "bare-key", nil, "restic", "cat", "config") // what any run of restic costs

			user = d.launch(api.CreateInstances{Workload: live.Name, Volumes: []api.InstanceVolume{{Volume: volumes[0].ID, Target: "/volume"}}})
			r.create("live")
			must(d.tenant.UpdateRepository(d.Context(), r.ours.ID, api.UpdateRepository{TakeOver: true}))(d)
			r.backUp(&took, "live-", volumes[0])
			require.NoError(d, d.tenant.DeleteRepository(d.Context(), r.ours.ID))
			d.remove(user)
		}
	}
	for _, step := range []string{"backup", "again"} {
		took.ratio("live-"+step+"-cpu-x", "live-"+step+"-cpu-s", "bare-"+step+"-cpu-s")
	}
	for _, step := range []string{"snapshot", "backup", "restore"} {
		took.ratio(step+"-tenfold-x", step+"-s", "tenth-"+step+"-s")
		took.ratio(step+"-tenfold-cpu-x", step+"-cpu-s", "tenth-"+step+"-cpu-s")
	}
	reportCopies(d, &took)
}

func reportCopies(d dataCluster, took *medians) {
	for _, step := range []string{"backup", "again", "restore"} {
		took.ratio(step+"-cpu-x", step+"-cpu-s", "bare-"+step+"-cpu-s")
	}
	for _, step := range []string{"backup", "again"} { // a consistent backup needs a copy first
		took.add(step+"-with-copy-cpu-x", took.of(step+"-cpu-s")/(took.of("copy-"+step+"-cpu-s")+took.of("bare-"+step+"-cpu-s")))
	}
	took.report(d.B)
}

// disk copies the mostly empty volume of a running VM.
func (d dataCluster) disk() {
	raw := filepath.Join(d.TempDir(), "disk.raw")
	volume := d.diskOf(raw)
	vm := d.launch(api.CreateInstances{Workload: "tiny", Volumes: []api.InstanceVolume{{Volume: volume.ID}}})
	defer d.remove(vm)
	require.NoError(d, greets(d.Context(), addressOf(vm)))
	var took medians
	for d.Loop() {
		for range 3 {
			d.snapshot(&took, "", volume)
			d.convert(&took, onNode(volume, "disk.qcow2"))
		}
		r := d.newRepositories()
		r.backUpAndRestore(&took, "", volume)
		for _, step := range []string{"backup", "again"} {
			input := must(os.Open(raw))(d)
			r.bare(&took, "bare-"+step, input, "restic", "backup", "--stdin")
			input.Close()
			r.bare(&took, "copy-"+step, nil, "qemu-img", "convert", "--force-share", "-O", "qcow2", onNode(volume, "disk.qcow2"), raw+step)
		}
		r.bare(&took, "bare-restore", nil, "restic", "dump", "latest", "/stdin")
		r.bare(&took, "bare-to-file", nil, "bash", "-o", "pipefail", "-c", `restic dump latest /stdin | cp --sparse=always /dev/stdin "$0"`, raw+".restored")
	}
	took.ratio("restore-to-file-cpu-x", "restore-cpu-s", "bare-to-file-cpu-s")
	took.ratio("snapshot-x", "snapshot-s", "convert-s")
	took.ratio("snapshot-synced-x", "snapshot-s", "convert-synced-s")
	reportCopies(d, &took)
}

// diskOf writes a sparse raw disk, and returns a volume with the same content.
func (d dataCluster) diskOf(raw string) api.Volume {
	file := must(os.Create(raw))(d)
	defer file.Close()
	must(io.CopyN(file, noise(), diskDataBytes))(d)
	require.NoError(d, file.Truncate(diskBytes))
	d.m.run("qemu-img", "convert", "-f", "raw", "-O", "qcow2", raw, raw+".qcow2")
	packed := must(os.Open(raw + ".qcow2"))(d)
	defer packed.Close()
	must(d.tenant.CreateImage(d.Context(), api.CreateImage{Name: "disk", Format: cluster.FormatQcow2, Bytes: must(packed.Stat())(d).Size()}))(d)
	must(d.tenant.UploadImage(d.Context(), "disk", 0, packed))(d)
	require.NoError(d, os.Remove(packed.Name()))
	return must(d.tenant.CreateVolume(d.Context(), api.CreateVolume{Image: "disk"}))(d)
}

// convert times qemu-img, which leaves its result in the page cache, and then an fsync of that.
func (d dataCluster) convert(took *medians, disk string) {
	to := filepath.Join(d.TempDir(), "copy.qcow2")
	syscall.Sync()
	begun := time.Now()
	took.add("convert-s", d.m.run("qemu-img", "convert", "--force-share", "-O", "qcow2", disk, to).Seconds())
	file := must(os.Open(to))(d)
	defer file.Close()
	require.NoError(d, file.Sync())
	took.add("convert-synced-s", time.Since(begun).Seconds())
	require.NoError(d, os.Remove(to))
}

func (d dataCluster) snapshot(took *medians, prefix string, v api.Volume) {
	var s api.Snapshot
	d.cost(took, prefix+"snapshot", func() {
		s = must(d.tenant.CreateSnapshot(d.Context(), api.CreateSnapshot{Volume: v.ID}))(d)
		s = must(d.tenant.AwaitSnapshot(d.Context(), s, nil))(d)
	})
	took.add(prefix+"pause-ms", time.Duration(s.Pause).Seconds()*1000)
	require.NoError(d, d.tenant.DeleteSnapshots(d.Context()))
}

// cost records a function's duration, the CPU time of all daemons, their child processes and the
// VMs, and the launcher's peak resident memory.
func (d dataCluster) cost(took *medians, name string, do func()) {
	launcher := fmt.Sprint("/proc/", machinetest.Find(d, machinetest.Words("ciao", "run", "launcher"))[0].PID)
	all := machinetest.Find(d, func(p machinetest.Process) bool {
		return machinetest.Words("ciao", "run")(p) || machinetest.Words("qemu-system-x86_64")(p)
	})
	processor := func() (sum time.Duration) {
		for _, p := range all {
			sum += must(readUsage(fmt.Sprint("/proc/", p.PID)))(d).processor
		}
		return sum
	}
	syscall.Sync()
	require.NoError(d, os.WriteFile(launcher+"/clear_refs", []byte("5"), 0)) // resets VmHWM
	before, begun := processor(), time.Now()
	do()
	took.add(name+"-s", time.Since(begun).Seconds())
	took.add(name+"-cpu-s", (processor() - before).Seconds())
	_, peak, _ := strings.Cut(string(must(os.ReadFile(launcher+"/status"))(d)), "VmHWM:")
	var kib int64
	must(fmt.Sscan(peak, &kib))(d)
	took.add(name+"-launcher-MiB", mebibytes(kib<<10))
}

// repositories holds the repositories of the cluster and of bare restic. They share a key and
// chunker parameters, because restic calibrates the cost of a new key to the machine's load.
type repositories struct {
	dataCluster
	ours      api.Repository
	directory string
}

func (d dataCluster) newRepositories() repositories {
	r := repositories{dataCluster: d, directory: d.TempDir()}
	r.create("ours")
	d.m.run("cp", "-a", r.ours.Address, r.directory+"/bare")
	d.m.run("cp", "-a", r.ours.Address, r.directory+"/live")
	return r
}

// create gives the cluster the repository in a subdirectory, which may exist.
func (r *repositories) create(name string) {
	request := api.CreateRepository{Name: name, Address: r.directory + "/" + name, RepositorySettings: api.RepositorySettings{Password: new(password)}}
	r.ours = must(r.tenant.CreateRepository(r.Context(), request))(r)
}

// backUp backs a volume up twice.
func (r repositories) backUp(took *medians, prefix string, v api.Volume) {
	ctx := r.Context()
	var sizes []float64
	for _, step := range []string{"backup", "again"} {
		r.cost(took, prefix+step, func() {
			running := must(r.tenant.StartBackup(ctx, r.ours.ID, api.StartBackup{Volumes: []string{v.ID}}))(r)
			must(r.tenant.AwaitBackup(ctx, running))(r)
		})
		sizes = append(sizes, r.size())
	}
	took.add(prefix+"again-stored-%", 100*(sizes[1]-sizes[0])/sizes[0])
}

// backUpAndRestore also restores the volume into a new one, and deletes the repository.
func (r repositories) backUpAndRestore(took *medians, prefix string, v api.Volume) {
	ctx := r.Context()
	r.backUp(took, prefix, v)
	from := must(r.tenant.Backups(ctx))(r)[0]
	var restored api.Volume
	r.cost(took, prefix+"restore", func() {
		restored = must(r.tenant.CreateVolume(ctx, api.CreateVolume{From: from.ID}))(r)
		must(r.tenant.AwaitRestore(ctx, restored.Restore, nil))(r)
	})
	timeDeletion(ctx, r, r.tenant.Purging(), restored)
	require.NoError(r, r.tenant.DeleteRepository(ctx, r.ours.ID))
}

// size is the sum of the files in the cluster's repository.
func (r repositories) size() (sum float64) {
	require.NoError(r, filepath.Walk(r.ours.Address, func(_ string, info os.FileInfo, err error) error {
		if err == nil && !info.IsDir() {
			sum += float64(info.Size())
		}
		return err
	}))
	return sum
}

// bare records the time and the CPU time of a program, which gets the repository of bare restic.
// Its output is read and dropped.
func (r repositories) bare(took *medians, name string, input io.Reader, program string, args ...string) {
	command := exec.CommandContext(r.Context(), program, args...)
	command.Env = append(os.Environ(), "RESTIC_PASSWORD="+password, "RESTIC_REPOSITORY="+r.directory+"/bare", "RESTIC_CACHE_DIR="+r.directory+"/cache")
	var problems bytes.Buffer
	command.Stdin, command.Stdout, command.Stderr = input, io.Discard, &problems
	syscall.Sync()
	begun := time.Now()
	if err := command.Run(); err != nil {
		r.Fatalf("%v: %v: %s", command.Args, err, &problems)
	}
	took.add(name+"-s", time.Since(begun).Seconds())
	took.add(name+"-cpu-s", (command.ProcessState.UserTime() + command.ProcessState.SystemTime()).Seconds())
}
