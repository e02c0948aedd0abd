package cli

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/require"
)

// programsWorkload keeps an address from its set-up, as a program in a RAM snapshot may.
const programsWorkload = `version: 1
inherits: debian-12
packages: [nodejs, postgresql-client]
vm: {cpus: 1, egress: [registry.test, "git.test:22", "db.test:5432", "*.cdn.test"]}
---
#cloud-config
runcmd:
- getent hosts set-up.cdn.test | cut -d' ' -f1 > /etc/addresses
`

// programsFiles installs Yarn, and makes a registry with the package word.
const programsFiles = `npm install --ignore-scripts --no-audit --prefix yarn @yarnpkg/cli-dist@3.8.7
mkdir -p www package; cp yarn/node_modules/@yarnpkg/cli-dist/bin/yarn.js www; echo reached > www/page
echo '{"name": "word", "version": "1.0.0"}' > package/package.json; echo 'console.log("hello from npm")' > package/index.js
tar czf www/word.tgz package
echo '{"name": "word", "dist-tags": {"latest": "1.0.0"},
  "versions": {"1.0.0": {"name": "word", "version": "1.0.0", "dist": {"tarball": "http://files.cdn.test/word.tgz"}}}}' > www/word`

const usePrograms = `mkdir app; cd app; curl -fsSO http://registry.test/yarn.js; echo '{}' > package.json
printf '%s\n' 'npmRegistryServer: http://registry.test' 'unsafeHttpWhitelist: ["*.test"]' 'nodeLinker: node-modules' 'enableTelemetry: false' > .yarnrc.yml
node yarn.js add word >&2; node -e 'require("word")'
ssh -n -o StrictHostKeyChecking=no git.test greet
psql 'host=db.test sslmode=disable gssencmode=disable' -c greet
getent hosts later.cdn.test | cut -d' ' -f1 | sudo tee -a /etc/addresses >&2`

// TestDevelopmentVMSandboxPrograms runs programs without proxy settings. It fetches what it needs,
// and then runs itself again in a network of its own.
func TestDevelopmentVMSandboxPrograms(t *testing.T) {
	require.Slow(t)
	t.Parallel()
	const variable = "CIAO_TEST_PREPARED"
	create := []string{"create", "box.yaml", "--image", "build", "--hostip", "127.211.32.1"}
	if paths := filepath.SplitList(os.Getenv(variable)); len(paths) > 0 {
		p := &binary{t: t, path: paths[0], home: paths[1], dir: paths[2], env: []string{"HTTP_PROXY=", "http_proxy=", "HTTPS_PROXY=", "https_proxy="}}
		t.Cleanup(func() { p.call("", "delete", "--all") })
		world := newInternet(t, filepath.Join(p.dir, "www"))
		if p.must(create...); !strings.Contains(p.said, "] wake: ok") {
			t.Error("the sandbox did not resume the RAM snapshot")
		}
		p.checkWaysOut(world)
		p.checkNetworkLasts(netip.MustParseAddr(create[len(create)-1]))
		return
	}
	require.Command(t, "npm", "unshare", "ip")
	p := build(t)
	t.Cleanup(func() { p.call("", "delete", "--all") })
	p.onHost(programsFiles)
	require.NoError(t, os.WriteFile(filepath.Join(p.dir, "box.yaml"), []byte(programsWorkload), 0o644))
	p.env = []string{"HTTP_PROXY=" + os.Getenv("HTTP_PROXY")} // the image may have to be built
	p.must(create...)
	if log := p.must("logs", "--egress"); log != "" {
		t.Errorf("a boot has left refusals:\n%s", log)
	}
	p.must("delete", "--all")
	inner := exec.CommandContext(t.Context(), "sh", "-ec", ownNetwork, filepath.Join(p.dir, "resolv.conf"), os.Args[0], "-test.v", "-test.timeout=1h", "-test.run=^"+t.Name()+"$")
	inner.Env = append(os.Environ(), variable+"="+strings.Join([]string{p.path, p.home, p.dir}, ":"))
	out, err := inner.CombinedOutput()
	if t.Logf("%s", out); err != nil || !strings.Contains(string(out), "--- PASS") {
		t.Fatalf("in its own network: %v", err)
	}
}

// bare runs a script in a guest without any proxy variable.
func (p *binary) bare(name, script string) string {
	p.t.Helper()
	return p.must("run", name, "--", "sh", "-c", `exec env -i PATH="$PATH" HOME="$HOME" sh -ec "$0"`, script)
}

func (p *binary) killSupervisor(name string) {
	require.NoError(p.t, syscall.Kill(p.pid(name, state.SupervisorLockFile), syscall.SIGKILL))
	layout := state.Layout{State: filepath.Join(p.home, "ccloudvm")}
	require.Eventually(p.t, "the supervisor has ended", func() bool { return layout.SupervisorPID(name) == 0 })
}

func (p *binary) checkWaysOut(world *internet) {
	t := p.t
	if out := p.bare("box", usePrograms); out != "hello from npm\nhello from SSH\nhello from PostgreSQL\n" {
		t.Errorf("the programs say %q", out)
	}
	if log := p.must("logs", "--egress"); log != "" {
		t.Errorf("listed hosts have left refusals:\n%s", log)
	}
	p.bare("box", "! curl -sS http://other.test")
	if log := p.must("logs", "--egress"); strings.Count(log, "\n") != 1 || !strings.Contains(log, "edit box --allow other.test") {
		t.Errorf("one lookup is logged as:\n%s", log)
	}

	script, err := os.ReadFile("testdata/ways-out.py")
	require.NoError(t, err)
	if out := p.must("run", "--", "sudo", "python3", "-c", string(script)); out != "" {
		t.Errorf("not refused:\n%s", out)
	}
	log := p.must("logs", "--egress")
	for _, want := range []string{"--allow secret.test", "--allow db.test:8000", "--allow 203.0.113.8:8000", "--allow localhost:8000", "db.test:5432 was not reached: only TCP"} {
		if !strings.Contains(log, want) {
			t.Errorf("the log lacks %q:\n%s", want, log)
		}
	}
	lookups := []string{"db.test.", "files.cdn.test.", "git.test.", "registry.test."}
	if seen := world.seen(); !slices.Equal(seen, lookups) {
		t.Errorf("the servers have seen %q, want %q", seen, lookups)
	}

	// The traps work.
	p.must("edit", "--allow", "203.0.113.8:8000")
	p.bare("box", "! curl -s 203.0.113.8:8000")
	for network, address := range map[string]string{"udp4": "203.0.113.8:5432", "ip4:icmp": "203.0.113.8"} {
		conn, err := net.Dial(network, address)
		require.NoError(t, err)
		fmt.Fprint(conn, "\x08\x00\xf7\xff\x00\x00\x00\x00")
		conn.Close()
	}
	require.Eventually(t, "each trap has a contact", func() bool { return slices.Equal(world.seen(), append([]string{"ICMP", "TCP", "UDP"}, lookups...)) })
}

// checkNetworkLasts uses addresses without looking their names up again, and a forwarded port.
func (p *binary) checkNetworkLasts(address netip.Addr) {
	works := func(name, when string) {
		p.t.Helper()
		if out := p.bare(name, "for ip in $(cat /etc/addresses); do curl -sS -m 60 $ip/page || :; done"); out != "reached\nreached\n" {
			p.t.Errorf("%s, the guest gets %q", when, out)
		}
	}
	works("box", "after resuming a cached set-up")
	p.serve("0.0.0.0", 5301)
	p.answers("tcp", address, 5301)
	p.must("port", "add", "5300:5301")
	p.answers("tcp", address, 5300)

	p.killSupervisor("box")
	p.call(`curl -s -m 3 --noproxy '*' registry.test`, "console") // the guest sends while nobody listens
	works("box", "after the supervisor was replaced")
	p.answers("tcp", address, 5300)
	p.must("port", "remove", "5300")
	if conn, err := net.Dial("tcp", netip.AddrPortFrom(address, 5300).String()); err == nil {
		conn.Close()
		p.t.Error("a removed port is open")
	}

	p.must("snapshot", "create", "--memory", "box", "kept")
	p.must("snapshot", "restore", "box", "kept")
	works("box", "after a checkpoint was restored")
	p.must("suspend")
	p.must("clone", "box:kept", "fork")
	works("fork", "in a fork")
	p.must("delete", "fork")
	p.must("resume")
	works("box", "after a suspension")

	// A login needs a supervisor, also if the caller lacks a key. A later caller supplies that.
	withKey := *p
	withKey.env = append(slices.Clip(p.env), "TEST_KEY=made-up")
	withKey.must("edit", "--secret", "TEST_KEY=registry.test")
	p.killSupervisor("box")
	works("box", "without the key")
	secured := []string{"run", "--", "curl", "-sS", "https://registry.test"}
	if p.call("", secured...); !strings.Contains(p.said, "TEST_KEY was not set") {
		p.t.Error("the missing key is not named")
	}
	if code, out := withKey.call("", secured...); code != 0 || !strings.Contains(out, "registry.test:443 is allowed, but unreachable: dial") {
		p.t.Errorf("with the key, the host must try to connect: %q", out) // nothing serves HTTPS
	}
}

// TestDevelopmentVMSandboxOfTheLastRelease takes over a sandbox on QEMU's user network.
func TestDevelopmentVMSandboxOfTheLastRelease(t *testing.T) {
	require.Slow(t)
	p := build(t)
	old := p.released()
	p.home = old.home
	t.Cleanup(func() { p.call("", "delete", "--all") })
	site := newSite(t, 1)
	works := func(when string, flags ...string) {
		t.Helper()
		if out := p.must(append([]string{"run", "box", "--", "curl", "-fsS", "-m", "60", site.url + "/small"}, flags...)...); out != "ok" {
			t.Errorf("%s, the guest gets %q", when, out)
		}
	}
	old.must("create", "debian-12", "--name", "box", "--cpus", "1", "--egress", site.entry)
	works("with the earlier supervisor")
	p.killSupervisor("box")
	works("with a new supervisor")
	old.must("suspend")
	p.must("resume")
	works("after a suspension")
	p.must("snapshot", "create", "--memory", "box", "kept")
	p.must("restart")
	works("after a boot", "--noproxy", "*")
	p.must("snapshot", "restore", "box", "kept")
	works("in a checkpoint from before that boot")
}
