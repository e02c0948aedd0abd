package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/seed"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/require"
)

// timed runs the program and returns the seconds that it took.
func (p *binary) timed(args ...string) float64 {
	p.t.Helper()
	begun := time.Now()
	p.must(args...)
	return time.Since(begun).Seconds()
}

// report reports the medians of what rounds measured.
func report(b *testing.B, took map[string][]float64) {
	for name, values := range took {
		slices.Sort(values)
		b.ReportMetric(values[len(values)/2], name)
	}
	b.ReportMetric(0, "ns/op") // a round is of many things
}

// BenchmarkCreateDebian times the first instance of debian-12 and the second, until create has
// logged in, and a bare QEMU with the same image until it lets somebody in. The image is in the
// cache.
func BenchmarkCreateDebian(b *testing.B) {
	p := build(b)
	b.Cleanup(func() { p.call("", "delete", "--all") })
	took := map[string][]float64{}
	for b.Loop() {
		took["first-s"] = append(took["first-s"], p.timed("create", "debian-12", "--cpus", "2", "--fresh"))
		p.must("quit", "debian-12")
		took["second-s"] = append(took["second-s"], p.timed("create", "debian-12", "--cpus", "2", "--name", "second"))
		p.must("delete", "--all")
		took["bare-s"] = append(took["bare-s"], bareDebian(b))
	}
	report(b, took)
}

// bareDebian boots the image with a seed that lets the caller in, and nothing else.
func bareDebian(b *testing.B) float64 {
	b.Helper()
	ctx, cancel := context.WithTimeout(b.Context(), 10*time.Minute)
	defer cancel()
	dir := b.TempDir()
	store, err := image.Open("")
	require.NoError(b, err)
	base, err := store.Ensure(ctx, image.Request{Name: "debian-12"}, nil)
	require.NoError(b, err)
	user, err := guest.GenerateKey("bench")
	require.NoError(b, err)
	host, err := guest.GenerateKey("guest")
	require.NoError(b, err)
	accelerator, err := qemu.Prober{}.Choose(ctx, "auto")
	require.NoError(b, err)
	sockets, err := qemu.SocketDir(dir)
	require.NoError(b, err)
	defer os.RemoveAll(sockets)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(b, err)
	address := netip.MustParseAddrPort(listener.Addr().String())
	listener.Close()

	begun := time.Now()
	disk, iso, monitor := filepath.Join(dir, "disk.qcow2"), filepath.Join(dir, "seed.iso"), filepath.Join(sockets, "qmp")
	require.NoError(b, image.Overlay(ctx, base, disk, 16<<30))
	config, err := json.Marshal(map[string]any{
		"ssh_keys": map[string]any{"ed25519_private": host.PrivatePEM, "ed25519_public": host.PublicLine},
		"users":    []any{map[string]any{"name": "dev", "ssh_authorized_keys": []any{user.PublicLine}}},
	})
	require.NoError(b, err)
	require.NoError(b, seed.Write(iso, seed.Seed{InstanceID: "bench", Hostname: "bench", UserData: append([]byte("#cloud-config\n"), config...)}))
	process, err := qemu.Start(ctx, qemu.Launch{Dir: dir, Machine: qemu.Machine{
		Name: "bench", Accelerator: accelerator, VCPUs: 2, MemoryMiB: 1024, Boot: qemu.Boot{Kernel: base.Kernel, Initrd: base.Initrd, Append: base.Append},
		Disks: []qemu.Disk{{Path: disk}}, Seed: iso, Monitors: []string{monitor},
		NICs: []qemu.NIC{{User: &qemu.UserNet{Forwards: []qemu.Forward{{Host: address, Guest: 22}}}}},
	}})
	require.NoError(b, err)
	defer process.Kill()
	client, err := guest.Wait(ctx, guest.Access{Name: "bench", Address: address, User: "dev", Key: user.Signer, HostKey: host.Signer.PublicKey()})
	require.NoError(b, err)
	took := time.Since(begun).Seconds()
	client.Close()
	return took
}

// BenchmarkCreateCiao times the first instance of ciao, the second and a fork, until the host's
// ciao has an answer of the cluster in it.
func BenchmarkCreateCiao(b *testing.B) {
	p := build(b)
	checkout, err := filepath.Abs("../..")
	require.NoError(b, err)
	p.dir, p.env = checkout, []string{"HTTP_PROXY=" + os.Getenv("HTTP_PROXY")} // the guest may install packages
	b.Cleanup(func() { p.call("", "delete", "--all") })
	answers := func(name string, args ...string) float64 {
		begun := time.Now()
		p.must(append(args, name)...)
		said, err := exec.CommandContext(b.Context(), "sh", "-c", `eval "$1" && exec "$2" list nodes -f '{{.state}}'`, "sh", p.must("env", name), filepath.Join(checkout, "bin/ciao")).CombinedOutput()
		if err != nil || string(said) != "ready\n" {
			b.Fatalf("the nodes of %s: %q, %v", name, said, err)
		}
		return time.Since(begun).Seconds()
	}
	took := map[string][]float64{"first-s": {answers("first", "create", "ciao", "--fresh", "--name")}}
	p.must("snapshot", "create", "--memory", "first", "ready")
	p.must("quit", "first")
	for b.Loop() {
		took["second-s"] = append(took["second-s"], answers("second", "create", "ciao", "--name"))
		p.must("delete", "second")
		took["fork-s"] = append(took["fork-s"], answers("fork", "clone", "first:ready"))
		p.must("delete", "fork")
	}
	report(b, took)
}

// BenchmarkRepository uses a repository of 3,000 files whose tools are cached. It compares the time
// to a shell with that of a cached create, and `git status` with that on the guest's disk.
func BenchmarkRepository(b *testing.B) {
	d := newDeveloper(b)
	shell := func(args ...string) float64 {
		d.call("", "delete", "--all")
		// git would read the contents of recent files.
		d.generate(`git init -q app; cd app; echo 24 > .nvmrc
for dir in $(seq 200); do mkdir $dir; for file in $(seq 15); do echo $dir $file > $dir/$file; done; done
touch -d yesterday */*; git add .; git -c user.name=a -c user.email=a@example.com -c gc.auto=0 commit -qm files`)
		return d.timed(append(args, "--image", "build")...) + d.timed("run", "--", "true")
	}
	create := []string{"create", "debian-13", "--mount", "path-project,none," + b.TempDir()}
	shell(create...)
	shell("up")
	took, downloads := map[string][]float64{}, d.downloads.Load()
	add := func(unit string, value float64) { took[unit] = append(took[unit], value) }
	for b.Loop() {
		created, up := shell(create...), shell("up")
		add("create-s", created)
		add("up-s", up)
		add("up/create", up/created)
	}
	add("downloads", float64(d.downloads.Load()-downloads))

	// The pause lets virtiofs's cache of attributes expire.
	for line := range strings.Lines(d.must("run", "--", "bash", "-ec", `cp -a . /var/tmp/app; git -C /var/tmp/app status > /dev/null
TIMEFORMAT=%R; status() { sleep 2; { time git -C "$1" status > /dev/null; } 2>&1; }
for round in $(seq 9); do echo $(status .) $(status /var/tmp/app); done`)) {
		var mounted, disk float64
		_, err := fmt.Sscan(line, &mounted, &disk)
		require.NoError(b, err)
		add("git-mount-s", mounted)
		add("git-disk-s", disk)
		add("git-mount/disk", mounted/disk)
	}
	report(b, took)
}

// BenchmarkList times what people type most while fifty machines run, of which one is stuck. It
// also says what the supervisor of one takes: memory, and processor time while nothing happens.
func BenchmarkList(b *testing.B) {
	p := build(b)
	b.Cleanup(func() { p.call("", "delete", "--all") })
	var supervisors []int
	for i := range 50 {
		supervisors = append(supervisors, p.empty(fmt.Sprintf("vm%d", i), i+1))
	}
	layout := state.Layout{State: filepath.Join(p.home, "ccloudvm")}
	stuck, err := qemu.Attach(layout.Dir("vm7"))
	require.NoError(b, err)
	require.NoError(b, exec.Command("kill", "-STOP", strconv.Itoa(stuck.PID)).Run())
	took := map[string][]float64{"supervisor-MiB": {residentMiB(b, supervisors[0])}}
	for b.Loop() {
		took["list-ms"] = append(took["list-ms"], 1000*p.timed("list"))
		took["status-ms"] = append(took["status-ms"], 1000*p.timed("status", "vm1"))
		took["help-ms"] = append(took["help-ms"], 1000*p.timed("--help"))
		const look = 5 * time.Second
		before := processorTime(b, supervisors[0])
		time.Sleep(look)
		took["supervisor-idle-%"] = append(took["supervisor-idle-%"], 100*(processorTime(b, supervisors[0])-before)/look.Seconds())
	}
	report(b, took)
}

// empty runs a machine whose disk is empty, and returns the pid of its supervisor.
func (p *binary) empty(name string, number int) int {
	t := p.t
	t.Helper()
	layout := state.Layout{State: filepath.Join(p.home, "ccloudvm")}
	require.NoError(t, os.MkdirAll(layout.Dir(name), 0o700))
	disk := filepath.Join(layout.Dir(name), "disk.qcow2")
	if out, err := exec.Command("qemu-img", "create", "-q", "-f", "qcow2", disk, "64M").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	require.NoError(t, seed.Write(filepath.Join(layout.Dir(name), "seed.iso"), seed.Seed{InstanceID: name, Hostname: name}))
	record, err := json.Marshal(state.Record{
		Version: 1, Name: name, Workload: "empty", Complete: true, Accelerator: "tcg", Address: netip.AddrFrom4([4]byte{127, 211, 1, byte(number)}),
		Image: image.Image{Disk: disk, Format: "qcow2"},
		Spec:  ccloudvm.Spec{VM: ccloudvm.VM{MemMiB: 16, CPUs: 1, DiskGiB: 1}},
	})
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(layout.Dir(name), "instance.json"), record, 0o600))
	supervisor := exec.Command(p.path, "supervise", name)
	supervisor.Env = append(os.Environ(), "XDG_DATA_HOME="+p.home)
	require.NoError(t, supervisor.Start())
	go supervisor.Wait()
	for deadline := time.Now().Add(5 * time.Minute); ; time.Sleep(50 * time.Millisecond) {
		if strings.Contains(p.must("list", "-f", "{{.name}} {{.state}}"), name+" running\n") {
			return supervisor.Process.Pid
		}
		if time.Now().After(deadline) {
			t.Fatalf("%s does not run", name)
		}
	}
}

func residentMiB(b *testing.B, pid int) float64 {
	b.Helper()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	require.NoError(b, err)
	found := regexp.MustCompile(`VmRSS:\s+(\d+) kB`).FindSubmatch(status)
	if found == nil {
		b.Fatalf("process %d has no memory:\n%s", pid, status)
	}
	kib, err := strconv.Atoi(string(found[1]))
	require.NoError(b, err)
	return float64(kib) / 1024
}

// processorTime is that of a process in seconds (proc(5), /proc/PID/stat, fields 14 and 15).
func processorTime(b *testing.B, pid int) float64 {
	b.Helper()
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	require.NoError(b, err)
	fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:]))
	user, err := strconv.Atoi(fields[11])
	require.NoError(b, err)
	system, err := strconv.Atoi(fields[12])
	require.NoError(b, err)
	return float64(user+system) / 100
}
