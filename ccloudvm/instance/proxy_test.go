package instance

import (
	"io/fs"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guestos"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/ccloudvm/workload"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/templates"
)

// guestFiles is a directory that stands for a guest's root.
type guestFiles struct {
	t    *testing.T
	root string
}

func newGuestFiles(t *testing.T, files map[string]string) guestFiles {
	g := guestFiles{t, t.TempDir()}
	g.write("bin/systemctl", "#!/bin/sh\necho \"$*\" >> "+g.root+"/calls\necho active\n")
	g.write("bin/docker", "#!/bin/sh\necho container\n")
	for name, text := range files {
		g.write(name, text)
	}
	return g
}

func (g guestFiles) write(name, text string) {
	g.t.Helper()
	path := filepath.Join(g.root, name)
	require.NoError(g.t, os.MkdirAll(filepath.Dir(path), 0o755))
	require.NoError(g.t, os.WriteFile(path, []byte(text), 0o755))
}

func (g guestFiles) read(name string) string {
	text, _ := os.ReadFile(filepath.Join(g.root, name))
	return string(text)
}

// configuration returns the files below etc and the home directories.
func (g guestFiles) configuration() map[string]string {
	files := map[string]string{}
	for _, top := range []string{"etc", "root", "home"} {
		fs.WalkDir(os.DirFS(g.root), top, func(name string, entry fs.DirEntry, err error) error {
			if err == nil && !entry.IsDir() {
				files[name] = g.read(name)
			}
			return nil
		})
	}
	return files
}

// proxy runs proxy.py, and returns what it prints and what it asks of systemd.
func (g guestFiles) proxy(s guestos.Proxy) (said, calls string) {
	g.t.Helper()
	require.Command(g.t, "python3")
	s.User = "me"
	script, err := s.Script()
	require.NoError(g.t, err)
	if !strings.Contains(script, `ROOT = ""`) {
		g.t.Fatal("the script would change this machine")
	}
	g.write("calls", "")
	cmd := exec.CommandContext(g.t.Context(), "python3", "-IS", "-")
	cmd.Env = []string{"PATH=" + g.root + "/bin:" + os.Getenv("PATH")}
	cmd.Stdin = strings.NewReader(strings.Replace(script, `ROOT = ""`, `ROOT = "`+g.root+`"`, 1))
	out, err := cmd.CombinedOutput()
	if err != nil {
		g.t.Fatalf("%v\n%s", err, out)
	}
	return string(out), g.read("calls")
}

func (g guestFiles) has(name string, parts ...string) {
	g.t.Helper()
	for _, part := range parts {
		if text := g.read(name); !strings.Contains(text, part) {
			g.t.Errorf("%s lacks %q:\n%s", name, part, text)
		}
	}
}

func (g guestFiles) forgot(word string) {
	g.t.Helper()
	for name, text := range g.configuration() {
		if strings.Contains(text, word) {
			g.t.Errorf("%s still has %q:\n%s", name, word, text)
		}
	}
}

var (
	office = guestos.Proxy{HTTP: "http://me:p%40ss@office:1", HTTPS: "http://office:2", No: "mirror.corp,.lab.internal", Names: "vm"}
	hotel  = guestos.Proxy{HTTP: "http://hotel:1", No: "localhost"}
)

const passwd = "root:x:0:0::/root:/bin/sh\nme:x:1000:1000::/home/me:/bin/sh\n"

// TestProxyOfPackageManagers: each gets its own setting, which follows a change, and removing the
// proxy restores the distribution's files.
func TestProxyOfPackageManagers(t *testing.T) {
	require.Slow(t)
	for _, test := range []struct{ name, existing, text, file, want string }{
		{"apt", "etc/apt/sources.list", "", "etc/apt/apt.conf.d/00ccloudvm-proxy",
			"Acquire::http::Proxy \"http://me:p%40ss@office:1\";\nAcquire::https::Proxy \"http://office:2\";\nAcquire::http::Proxy::mirror.corp \"DIRECT\";\n"},
		{"dnf", "etc/dnf/dnf.conf", "[main]\nbest=1\n[repo]\n", "etc/dnf/dnf.conf", "[main]\nproxy=http://office:2\nbest=1\n"},
		{"zypper", "etc/sysconfig/proxy", "PROXY_ENABLED=\"no\"\nHTTP_PROXY=\"\"\n", "etc/sysconfig/proxy",
			"HTTP_PROXY=\"\"\nPROXY_ENABLED=\"yes\"\nNO_PROXY=\"mirror.corp,.lab.internal,vm\"\nHTTP_PROXY=\"http://me:p%40ss@office:1\"\n"},
		{"pacman", "etc/pacman.conf", "[options]\n#XferCommand = wget\n\n[core]\n", "etc/pacman.conf",
			"[options]\nXferCommand = /usr/bin/env no_proxy=mirror.corp,.lab.internal,vm http_proxy=http://me:p%40ss@office:1 https_proxy=http://office:2 /usr/bin/curl "},
	} {
		t.Run(test.name, func(t *testing.T) {
			g := newGuestFiles(t, map[string]string{test.existing: test.text, "etc/environment": "LANG=C\n", "usr/bin/" + test.name: ""})
			before := g.configuration()
			g.proxy(office)
			g.has(test.file, test.want)
			g.proxy(hotel)
			g.has(test.file, "http://hotel:1")
			g.forgot("office")
			g.proxy(guestos.Proxy{})
			if diff := cmp.Diff(before, g.configuration()); diff != "" {
				t.Errorf("without a proxy (-before +after):\n%s", diff)
			}
		})
	}
}

func TestProxyOfTheGuestsCluster(t *testing.T) {
	g := newGuestFiles(t, map[string]string{"usr/local/lib/ciao/controller": "api:8889"})
	g.proxy(hotel)
	g.has("etc/environment", `CIAO_COMPOSE_PROXY="api:8889 http=http://hotel:1 https= no=localhost"`)
	g.proxy(guestos.Proxy{})
	g.forgot("CIAO_COMPOSE_PROXY")
}

// TestProxyKeepsTheUsersSettings: what the user wrote into the same files stays, and wins.
func TestProxyKeepsTheUsersSettings(t *testing.T) {
	own := map[string]string{
		"etc/dnf/dnf.conf":            "[main]\nproxy = http://mine\n",
		"etc/sysconfig/proxy":         "HTTP_PROXY=\"http://mine\"\n",
		"etc/pacman.conf":             "[options]\nXferCommand = mine\n",
		"etc/docker/daemon.json":      `{"proxies": {"http-proxy": "http://mine"}}`,
		"root/.docker/config.json":    `{"proxies": {"default": {"httpProxy": "http://mine"}}}`,
		"home/me/.docker/config.json": "not JSON",
	}
	g := newGuestFiles(t, own)
	g.write("etc/passwd", passwd)
	g.write("usr/bin/docker", "")
	g.write("usr/bin/zypper", "")
	g.proxy(office)
	const mine = "# caf\xe9\nEDITOR=vi\nhttps_proxy=http://mine"
	g.write("etc/environment", g.read("etc/environment")+mine)
	g.proxy(guestos.Proxy{HTTP: "http://hotel:1", HTTPS: "http://hotel:2"})
	if got, want := g.read("etc/environment"), mine+"\nhttp_proxy=\"http://hotel:1\"\nHTTP_PROXY=\"http://hotel:1\"\n"; got != want {
		t.Errorf("/etc/environment is %q, want %q", got, want)
	}
	for name, text := range own {
		if got := g.read(name); got != text {
			t.Errorf("%s became %q", name, got)
		}
	}
}

// TestProxyOfEarlierReleases starts from what the workloads of 0.1 and 0.2 wrote.
func TestProxyOfEarlierReleases(t *testing.T) {
	t.Run("with its user data", func(t *testing.T) { proxyOfEarlierRelease(t, true) })
	t.Run("from a RAM snapshot", func(t *testing.T) { proxyOfEarlierRelease(t, false) })
}

func proxyOfEarlierRelease(t *testing.T, userData bool) {
	const no, url = "localhost,127.0.0.1,10.0.2.2,10.0.2.15,vm", "http://me:p%40ss@office:1"
	const environment = `no_proxy="` + no + "\"\nNO_PROXY=\"" + no + "\"\nhttp_proxy=\"" + url + "\"\nHTTP_PROXY=\"" + url + "\"\n"
	client := `{"auths": {}, "proxies": {"default": {"httpProxy": "` + url + `", "httpsProxy": "", "noProxy": "` + no + `"}}}`
	const unit = "etc/systemd/system/docker.service.d/http-proxy.conf"
	g := newGuestFiles(t, map[string]string{
		"var/lib/cloud/instances/1/user-data.txt":  `"content": "` + strings.NewReplacer(`"`, `\"`, "\n", `\n`).Replace(environment) + `"`,
		"etc/environment":                          environment + "PATH=/mine\n",
		"etc/apt/apt.conf.d/90cloud-init-aptproxy": `Acquire::http::Proxy "` + url + "\";\nAcquire::Retries 3;\n",
		unit:                          "[Service]\nEnvironment=\"HTTP_PROXY=http://me:p%%40ss@office:1\"\nEnvironment=\"NO_PROXY=" + no + "\"\n",
		"etc/docker/daemon.json":      `{"debug": true, "proxies": {"http-proxy": "` + url + `", "https-proxy": "", "no-proxy": "` + no + `"}}`,
		"root/.docker/config.json":    client,
		"home/me/.docker/config.json": client,
		"etc/passwd":                  passwd,
		"usr/bin/docker":              "",
	})
	if userData { // then even a changed block is recognized
		g.write("etc/environment", strings.Replace(environment, "\n", "\nPATH=/mine\n", 1))
	} else {
		g.write("var/lib/cloud/instances/1/user-data.txt", "hostname: vm\n")
	}
	g.proxy(guestos.Proxy{})
	g.forgot("office")
	g.forgot("10.0.2.15")
	g.has("etc/environment", "PATH=/mine\n")
	g.has("etc/apt/apt.conf.d/90cloud-init-aptproxy", "Retries")
	g.has("etc/docker/daemon.json", `"debug": true`)
	g.has("home/me/.docker/config.json", `"auths": {}`)

	g.write("etc/environment", environment) // now it is the user's choice
	g.proxy(hotel)
	g.has("etc/environment", environment)
}

// TestProxyRestartsDocker: only for another proxy, and not under the containers of a resumed guest.
func TestProxyRestartsDocker(t *testing.T) {
	g := newGuestFiles(t, map[string]string{"etc/apt/sources.list": "", "etc/passwd": passwd, "home/me/.profile": "", "usr/bin/docker": ""})
	if _, calls := g.proxy(office); calls != "daemon-reload\nis-active docker\nrestart docker\n" {
		t.Errorf("with a new proxy: %q", calls)
	}
	g.has("etc/systemd/system/docker.service.d/00-ccloudvm-proxy.conf", "[Service]\n", `Environment="HTTP_PROXY=http://me:p%%40ss@office:1"`)
	withPeer := office
	withPeer.Names += ",peer"
	if _, calls := g.proxy(withPeer); calls != "" {
		t.Errorf("with a new peer: %q", calls)
	}
	g.has("home/me/.docker/config.json", `"noProxy": "mirror.corp,.lab.internal,vm,peer"`)
	if said, calls := g.proxy(guestos.Proxy{Resumed: true}); strings.Contains(calls, "restart") || !strings.Contains(said, "sudo systemctl restart docker") {
		t.Errorf("with running containers: %q, %q", said, calls)
	}
}

func TestPeersBypassTheProxy(t *testing.T) {
	m := &Manager{Layout: state.Layout{State: t.TempDir()}}
	add := func(name, network, address string) *state.Record {
		r := &state.Record{Name: name, Spec: ccloudvm.Spec{VM: ccloudvm.VM{Networks: []string{network}}}, Networks: map[string]netip.Addr{network: netip.MustParseAddr(address)}}
		require.NoError(t, os.MkdirAll(m.Layout.Dir(name), 0o700))
		require.NoError(t, m.Layout.Save(r))
		return r
	}
	first, proxy := add("node-1", "lab", "10.213.1.2"), proxyNote{Proxy: workload.Proxy{HTTP: "http://office:1", No: "localhost"}}
	alone := m.proxySettings(first, proxy)
	add("stranger", "other", "10.213.2.2")
	add("node-2", "lab", "10.213.1.3")
	got := m.proxySettings(first, proxy)
	if got.No != "localhost,.lab.internal,10.213.1.0/24" || got.Names != "node-1,node-2,10.213.1.2,fd00:10:213:1::2,10.213.1.3,fd00:10:213:1::3" {
		t.Errorf("exceptions: %q and %q", got.No, got.Names)
	}
	if got.Stamp == alone.Stamp {
		t.Error("the guest would not notice the new peer")
	}
}

func TestClusterBypassesTheProxy(t *testing.T) {
	r := &state.Record{Spec: ccloudvm.Spec{VM: ccloudvm.VM{Ports: []ccloudvm.Port{{Host: 8889, Guest: 18889}}}}}
	got := new(Manager).proxySettings(r, proxyNote{Proxy: workload.Proxy{HTTP: "http://office:1", No: "localhost"}})
	if got.No != "localhost,"+clusterExceptions {
		t.Errorf("exceptions: %q", got.No)
	}
}

// TestOwnNameInHosts: hosts.sh changes the machine's name and keeps every other byte.
func TestOwnNameInHosts(t *testing.T) {
	const mine = "10.9.9.9   vm \t# mine *\n\n127.0.1.1 vm.test\n"
	const header = "# Your system has configured 'manage_etc_hosts' as True.\n"
	for _, test := range []struct{ name, known, hosts, want string }{
		{"first boot", "", mine, mine + "127.0.1.1 web\n"},
		{"renamed", "vm", mine + "127.0.1.1 vm alias\n::1 last", mine + "127.0.1.1 web alias\n::1 last\n"},
		{"removed by the user", "web", mine, mine},
		{"earlier release", "", header + "127.0.1.1 vm vm\n" + mine, header + "127.0.1.1 web web\n" + mine},
	} {
		g := newGuestFiles(t, map[string]string{"proc/sys/kernel/hostname": "web\n", "etc/hosts": test.hosts})
		if test.known != "" {
			g.write("var/lib/ccloudvm/hostname", test.known+"\n")
		}
		script, err := templates.Read("ccloudvm/hosts.sh")
		require.NoError(t, err)
		script = strings.NewReplacer("/etc/", g.root+"/etc/", "/var/", g.root+"/var/", "/proc/", g.root+"/proc/").Replace(script)
		if out, err := exec.CommandContext(t.Context(), "sh", "-c", script).CombinedOutput(); err != nil || g.read("etc/hosts") != test.want {
			t.Errorf("%s: %v: %s\n%q, want\n%q", test.name, err, out, g.read("etc/hosts"), test.want)
		}
	}
}

// TestSeedsOfEarlierReleasesStopRewritingHosts, unless their workload asked for that.
func TestSeedsOfEarlierReleasesStopRewritingHosts(t *testing.T) {
	l, r := state.Layout{State: t.TempDir()}, &state.Record{Name: "vm", UUID: "1"}
	require.NoError(t, os.MkdirAll(l.Dir("vm"), 0o700))
	for before, want := range map[string]string{
		"#cloud-config\n{\n  \"hostname\": \"vm\"\n}\n":       "#cloud-config\n{\n  \"manage_etc_hosts\": false,\n  \"hostname\": \"vm\"\n}\n",
		"#cloud-config\nhostname: vm\n":                       "#cloud-config\nhostname: vm\n\nmanage_etc_hosts: false\n",
		"#cloud-config\n{\n  \"manage_etc_hosts\": true\n}\n": "#cloud-config\n{\n  \"manage_etc_hosts\": true\n}\n",
	} {
		require.NoError(t, writeSeed(l, r, []byte(before)))
		require.NoError(t, preserveHosts(l, r))
		if seed, err := os.ReadFile(l.File("vm", state.SeedFile)); err != nil || !strings.Contains(string(seed), want) {
			t.Errorf("the seed of %q lacks %q (%v)", before, want, err)
		}
	}
}
