package cli

import (
	"context"
	"encoding/json"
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

// BenchmarkThrowaway compares `run --rm` with a bare QEMU that resumes the same RAM snapshot, and
// runs one command over SSH.
func BenchmarkThrowaway(b *testing.B) {
	p := build(b)
	b.Cleanup(func() { p.call("", "delete", "--all") })
	once := []string{"run", "--rm", "debian-12", "--", "true"}
	p.must(once...)
	bare := p.bareResume()
	took := map[string][]float64{}
	for b.Loop() {
		ours, its := p.timed(once...), bare()
		took["run-s"], took["bare-s"], took["run/bare"] = append(took["run-s"], ours), append(took["bare-s"], its), append(took["run/bare"], ours/its)
	}
	report(b, took)
}

// bareResume returns a function that repeats the QEMU command line of a woken instance, and returns
// the seconds until that QEMU has run a command and ended.
func (p *binary) bareResume() func() float64 {
	b := p.t
	p.must("create", "debian-12", "--name", "model")
	line, err := os.ReadFile(fmt.Sprint("/proc/", p.pid("model", "qemu.pid"), "/cmdline"))
	require.NoError(b, err)
	p.must("quit", "model")
	layout := state.Layout{State: filepath.Join(p.home, "ccloudvm")}
	from := layout.Layers().Usable()[0]
	var r state.Record
	text, err := os.ReadFile(layout.Dir("model") + "/instance.json")
	require.NoError(b, err)
	require.NoError(b, json.Unmarshal(text, &r))
	key, err := os.ReadFile(layout.KeyFile())
	require.NoError(b, err)
	access := guest.Access{Name: "bare", User: r.User, Address: netip.MustParseAddrPort(regexp.MustCompile(`hostfwd=tcp:([\d.:]+)-:22\b`).FindStringSubmatch(string(line))[1])}
	access.Key, err = ssh.ParsePrivateKey(key)
	require.NoError(b, err)
	access.HostKey, _, _, _, err = ssh.ParseAuthorizedKey([]byte(from.Memory.HostKey))
	require.NoError(b, err)
	socket := regexp.MustCompile(`path=([^,]+command\.qmp)`).FindStringSubmatch(string(line))[1]
	args := strings.Split(strings.TrimSuffix(string(line), "\x00"), "\x00")
	return func() float64 {
		ctx, cancel := context.WithTimeout(b.Context(), 5*time.Minute)
		defer cancel()
		p.onHost(`for port in 0 1 2 3; do mkdir -p "$0/diskport$port"; done`, filepath.Dir(socket))
		begun := time.Now()
		p.onHost(`qemu-img create -qf qcow2 -F qcow2 -b "$0" "$1"`, layout.Layers().Path(from.Name, layer.DiskFile), layout.Dir("model")+"/disk.qcow2")
		cmd := exec.CommandContext(ctx, args[0], args[1:]...)
		cmd.Stderr = b.Output()
		require.NoError(b, cmd.Start())
		monitor, err := qemu.Dial(ctx, socket)
		for err != nil && wait.Sleep(ctx, 2*time.Millisecond) == nil {
			monitor, err = qemu.Dial(ctx, socket)
		}
		require.NoError(b, err)
		defer monitor.Close()
		memory, err := os.Open(layout.Layers().Path(from.Name, layer.MemoryFile))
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
