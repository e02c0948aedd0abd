package cli

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/layer"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/internal/wait"
)

// beside alternates this program with the last release, each with its own VMs, and reports both
// medians and that of their ratio.
func beside(p, old *binary, took map[string][]float64, name string, measure func(*binary) float64) float64 {
	ours, its := measure(p), measure(old)
	for unit, value := range map[string]float64{name: ours, name + "-released": its, name + "/released": ours / its} {
		took[unit] = append(took[unit], value)
	}
	return ours
}

// BenchmarkThrowaway compares `run --rm` with that of the last release, with a bare QEMU that maps
// the same RAM snapshot and runs one command over SSH, and with `docker run --rm`.
func BenchmarkThrowaway(b *testing.B) {
	p := build(b)
	b.Cleanup(func() { p.call("", "delete", "--all") })
	p.env = []string{"HTTP_PROXY="}
	old := p.released()
	once := []string{"run", "--rm", "debian-12", "--", "true"}
	old.must(once...)
	peers := map[string]func() float64{"bare": p.bareResume()}
	if exec.Command("sh", "-ec", `tar -c -C "$(dirname "$(command -v busybox)")" busybox | docker import - ccloudvm-bench`).Run() == nil {
		b.Cleanup(func() { exec.Command("docker", "rmi", "ccloudvm-bench").Run() })
		peers["docker"] = func() float64 {
			begun := time.Now()
			p.onHost("exec docker run --rm ccloudvm-bench /busybox true")
			return time.Since(begun).Seconds()
		}
	}
	took := map[string][]float64{}
	for b.Loop() {
		ours := beside(p, old, took, "run-s", func(p *binary) float64 { return p.timed(once...) })
		for name, peer := range peers {
			its := peer()
			took[name+"-s"], took["run/"+name] = append(took[name+"-s"], its), append(took["run/"+name], ours/its)
		}
	}
	beside(p, old, took, "pss-MiB", (*binary).memoryOfEight)
	report(b, took)
}

// memoryOfEight returns the mean PSS of eight throw-away VMs' QEMUs, after their guests have become
// idle.
func (p *binary) memoryOfEight() (mib float64) {
	var sleepers []*sleeper
	for range 8 {
		sleepers = append(sleepers, p.sleep())
	}
	time.Sleep(15 * time.Second)
	for _, s := range sleepers {
		text, err := os.ReadFile(fmt.Sprint("/proc/", s.qemu, "/smaps_rollup"))
		require.NoError(p.t, err)
		var kib float64
		_, rest, _ := strings.Cut(string(text), "\nPss:")
		_, err = fmt.Sscan(rest, &kib)
		require.NoError(p.t, err)
		mib += kib / 1024 / 8
	}
	for _, s := range sleepers {
		require.NoError(p.t, s.Process.Signal(os.Interrupt))
		s.Wait()
	}
	return mib
}

// BenchmarkRun compares commands in a running VM with those of the last release: one that does
// nothing, and 60 MB of input and of output.
func BenchmarkRun(b *testing.B) {
	p := build(b)
	b.Cleanup(func() { p.call("", "delete", "--all") })
	old := p.released()
	for _, p := range []*binary{p, old} {
		p.must("create", "debian-12")
		p.must("run", "--", "sleep", "10") // the supervisor's services start meanwhile
	}
	data := strings.Repeat("x", 60e6)
	took := map[string][]float64{}
	for b.Loop() {
		beside(p, old, took, "true-s", func(p *binary) float64 { return p.timed("run", "--", "true") })
		beside(p, old, took, "output-s", func(p *binary) float64 { return p.timed("run", "--", "head", "-c", "60MB", "/dev/zero") })
		beside(p, old, took, "input-s", func(p *binary) float64 {
			begun := time.Now()
			if _, out := p.call(data, "run", "--", "wc", "-c"); out != "60000000\n" {
				b.Fatalf("the guest has read %q bytes", out)
			}
			return time.Since(begun).Seconds()
		})
	}
	report(b, took)
}

// BenchmarkThrowawayInProject compares `run --rm` in a repository with that of the last release.
// The repository is mounted, and has a tool and nothing to install.
func BenchmarkThrowawayInProject(b *testing.B) {
	d := newDeveloper(b)
	d.generate("git init -q app; echo 24 > app/.nvmrc")
	old := d.released()
	once := func(p *binary) float64 { return p.timed("run", "--rm", "--image", "build", "--", "true") }
	once(d.binary)
	once(old)
	took := map[string][]float64{}
	for b.Loop() {
		beside(d.binary, old, took, "run-s", once)
	}
	report(b, took)
}

// bareResume returns a function that repeats the QEMU command line of a woken instance, and returns
// the seconds until that QEMU has run a command and ended.
func (p *binary) bareResume() func() float64 {
	b := p.t
	layout := state.Layout{State: filepath.Join(p.home, "ccloudvm")}
	kept := func() *state.Record {
		p.call("", "run", "--rm", "--keep", "debian-12", "--", "false")
		r, err := layout.Load(strings.TrimSpace(p.must("ls", "-f", "{{.name}}")))
		require.NoError(b, err)
		return r
	}
	original := kept() // the snapshot has its host key
	p.must("delete", "--all")
	r := kept()
	line, err := os.ReadFile(fmt.Sprint("/proc/", p.pid(r.Name, "qemu.pid"), "/cmdline"))
	require.NoError(b, err)
	p.must("quit", r.Name)
	from := layout.Layers().Usable()[0]
	// A bare QEMU may punch holes into its RAM file.
	p.onHost(`cp "$0" "$1"`, layout.Layers().Path(from.Name, layer.RAMFile), layout.File(r.Name, state.RAMFile))
	key, err := os.ReadFile(layout.KeyFile())
	require.NoError(b, err)
	access := guest.Access{Name: "bare", User: r.User, Address: netip.MustParseAddrPort(regexp.MustCompile(`hostfwd=tcp:([\d.:]+)-:22\b`).FindStringSubmatch(string(line))[1])}
	access.Key, err = ssh.ParsePrivateKey(key)
	require.NoError(b, err)
	access.HostKey, _, _, _, err = ssh.ParseAuthorizedKey([]byte(original.HostKey))
	require.NoError(b, err)
	socket := regexp.MustCompile(`path=([^,]+command\.qmp)`).FindStringSubmatch(string(line))[1]
	args := strings.Split(strings.TrimSuffix(string(line), "\x00"), "\x00")
	return func() float64 {
		ctx, cancel := context.WithTimeout(b.Context(), 5*time.Minute)
		defer cancel()
		p.onHost(`umask 077; for port in 0 1 2 3; do mkdir -p "$0/diskport$port"; done`, filepath.Dir(socket))
		begun := time.Now()
		p.onHost(`qemu-img create -qf qcow2 -F qcow2 -b "$0" "$1"`, layout.Layers().Path(from.Name, layer.DiskFile), layout.Dir(r.Name)+"/disk.qcow2")
		cmd := exec.CommandContext(ctx, args[0], args[1:]...)
		cmd.Stderr = b.Output()
		require.NoError(b, cmd.Start())
		monitor, err := qemu.Dial(ctx, socket)
		for err != nil && wait.Sleep(ctx, 2*time.Millisecond) == nil {
			monitor, err = qemu.Dial(ctx, socket)
		}
		require.NoError(b, err)
		defer monitor.Close()
		memory, err := os.Open(layout.Layers().Path(from.Name, layer.DevicesFile))
		require.NoError(b, err)
		defer memory.Close()
		require.NoError(b, monitor.Restore(ctx, memory))
		require.NoError(b, monitor.Execute(ctx, "cont", nil, nil))
		client, err := guest.Wait(ctx, access)
		require.NoError(b, err)
		defer client.Close()
		require.NoError(b, client.Run(ctx, guest.Command{Script: "true"}))
		cmd.Process.Kill()
		cmd.Wait()
		return time.Since(begun).Seconds()
	}
}

// BenchmarkSecret compares a guest's downloads from two HTTPS servers, of which one gets a key.
func BenchmarkSecret(b *testing.B) {
	require.Command(b, "openssl")
	p := build(b)
	b.Cleanup(func() { p.call("", "delete", "--all") })
	p.onHost("head -c 64M /dev/urandom >file")
	keyed, plain := newKeyServer(b, p.dir), newKeyServer(b, p.dir)
	p.trust(keyed, plain)
	p.env = append(p.env, "KEY=value")
	p.must("create", "debian-12", "--egress", "localhost:"+keyed.port+",localhost:"+plain.port, "--secret", "KEY=localhost:"+keyed.port)
	rate := func(s *keyServer) (bytes float64) {
		_, err := fmt.Sscan(p.must("run", "--", "sh", "-c", `curl -fsS -o /dev/null -w '%{speed_download}' -H "Authorization: Bearer $KEY" https://10.0.2.2:$0/file`, s.port), &bytes)
		require.NoError(b, err)
		return bytes / 1e6
	}
	took := map[string][]float64{}
	for b.Loop() {
		with, without := rate(keyed), rate(plain)
		took["key-MB/s"], took["plain-MB/s"], took["key/plain"] = append(took["key-MB/s"], with), append(took["plain-MB/s"], without), append(took["key/plain"], with/without)
	}
	if key, _ := keyed.keys.Load("curl"); key != "value" {
		b.Errorf("the server got %v", key)
	}
	report(b, took)
}
