package cli

import (
	"bufio"
	"context"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/internal/require"
)

// TestDevelopmentVMCiao is a developer's day: a VM with a cluster is created, which answers on the
// host, is proven and judged; the controller is built anew on the host, and the running cluster
// takes it over. It starts with an empty cache, and needs no root.
//
//test:slots 4
func TestDevelopmentVMCiao(t *testing.T) {
	require.Slow(t)
	require.Guest(t)
	require.Command(t, "go")
	checkout := copyOfCheckout(t)
	// The proxy refuses the download, so the image is built. apt ignores upper-case variables.
	proxy := httptest.NewServer(http.NotFoundHandler())
	defer proxy.Close()
	p := &binary{t: t, path: filepath.Join(checkout, "bin/ccloudvm"), home: t.TempDir(), dir: checkout}
	login := "http://user:secret@" + proxy.Listener.Addr().String()
	p.env = []string{"HTTP_PROXY=" + login, "HTTPS_PROXY=" + login, "XDG_CACHE_HOME=" + t.TempDir(), "CCLOUDVM_CACHE=", "PATH=/usr/bin:/bin"}
	t.Cleanup(func() { p.call("", "delete", "--all") })
	timed := func(what string, args ...string) string {
		start := time.Now()
		out := p.must(args...)
		t.Logf("%-28s %6.1f s", what, time.Since(start).Seconds())
		return out
	}
	timed("create ciao", "create", "ciao")
	p.followSteps(p.said)
	if p.must("up"); strings.Contains(p.said, "warning") || p.must("ls", "-f", "{{.name}}") != "ciao\n" {
		t.Fatal("up does not simply use the VM of create")
	}
	if log := p.must("logs", "ciao", "--cloud-init"); strings.Contains(log, "building the image tiny") {
		t.Error("the guest did not find the host's image tiny, and built its own")
	}
	first := p.authority(checkout, "ciao")
	if require.Running(t, require.TierRelease) {
		timed("verify", "run", "ciao", "--", "sudo", "singlevm", "verify")
	}
	timed("a container and a process", "run", "ciao", "--", "sh", "-ec", processAsksContainer)
	site := p.openSite(checkout, "ciao")
	judged := timed("smoke suite", "run", "ciao", "--", "sudo", "bat", "--suite", "smoke")
	if !strings.Contains(judged, " 0 skipped") {
		t.Errorf("bat left something out:\n%s", judged)
	}
	if facts := p.must("run", "ciao", "--", "sh", "-c", "ps -p 1 -o comm=; stat -fc %T /sys/fs/cgroup; systemctl is-active ciao-singlevm-controller"); facts != "systemd\ncgroup2fs\nactive\n" {
		t.Errorf("the guest is not what users have: %q", facts)
	}

	// `go build` touches a program that it leaves unchanged. A new copy would restart the daemons.
	const copyOfCiao = "sudo ciao --version && sudo stat -c %i.%Y /var/tmp/ciao-programs-0/ciao"
	before := p.must("run", "ciao", "--", "sh", "-c", copyOfCiao)
	require.NoError(t, os.Chtimes(filepath.Join(checkout, "bin", "ciao"), time.Time{}, time.Now()))
	if after := p.must("run", "ciao", "--", "sh", "-c", copyOfCiao); after != before {
		t.Errorf("an unchanged program was copied again: %q, was %q", after, before)
	}

	timed("fork", "clone", "ciao", "fork")
	if p.authority(checkout, "fork") != first {
		t.Error("a fork has another certificate authority")
	}
	p.must("delete", "fork")

	edited := edit(t, checkout)
	timed("set-up after an edit", "run", "ciao", "--", "singlevm", "setup")
	if log := p.must("run", "ciao", "--", "sudo", "singlevm", "logs", "controller"); !strings.Contains(log, edited) {
		t.Errorf("the controller that runs in the VM is not the one that was built on the host (%s):\n%s", edited, log)
	}
	timed("stop", "stop", "ciao")
	timed("start", "start", "ciao")
	if p.authority(checkout, "ciao") != first { // it asks at once
		t.Error("the cluster has another certificate authority after a start")
	}
	timed("cleanup", "run", "ciao", "--", "sudo", "singlevm", "cleanup")
	if route := p.must("run", "ciao", "--", "sh", "-c", "ip route get 198.51.100.1 || echo unreachable"); route != "unreachable\n" {
		t.Errorf("without a cluster, the API's forward has the route %s", route)
	}

	p.must("quit", "ciao")
	timed("create a second one", "create", "ciao", "--name", "second")
	if p.authority(checkout, "second") == first {
		t.Error("two clusters share their certificate authority")
	}
	if port := site[strings.LastIndex(site, ":")+1:]; strings.Contains(p.must("env", "second"), port+"@") {
		t.Errorf("two clusters share %s", site)
	}

	t.Log("a project's VM shares its directory with the cluster")
	p.must("delete", "--all")
	timed("up", "up")
	const shop = `mkdir shop; cd shop; echo 'services: {web: {image: "ciao-busybox:local", volumes: [".:/m"]}}' >compose.yaml
		ciao compose run --rm -T web touch /m/written`
	p.must("run", "--", "sh", "-ec", shop)
	if _, err := os.Stat(filepath.Join(checkout, "shop/written")); err != nil {
		t.Errorf("the container's file has not reached the host: %v", err)
	}
}

// openSite routes a name to a service, and requests the URL that ciao prints on the host. The guest
// must print the same one.
func (p *binary) openSite(checkout, vm string) (url string) {
	t := p.t
	t.Helper()
	const script = `eval "$1"; cd examples/compose
url=$(../../bin/ciao compose up web 2>&1 | grep -o 'http://site.localhost:[0-9]*' | tail -n 1)
printf '%s ' "$url"; curl -fsS --noproxy '*' --retry 10 "$url"`
	command := exec.CommandContext(t.Context(), "sh", "-ec", script, "sh", p.must("env", vm))
	command.Dir = checkout
	said, err := command.Output()
	url, page, _ := strings.Cut(string(said), " ")
	if err != nil || page != "Hello from ciao\n" {
		t.Fatalf("the site, from the host: %q, %v", said, err)
	}
	const inGuest = `ciao list routes -f '{{.url}}'; ciao compose -p site down -v >&2`
	if printed := p.must("run", vm, "--", "sh", "-ec", inGuest); printed != url+"\n" {
		t.Errorf("the guest prints %q, and the host %q", printed, url)
	}
	return url
}

// processAsksContainer is the least that shows both kinds, their network and its names at work
// under systemd and control groups of version 2.
const processAsksContainer = `eval "$(sudo singlevm env)"
	ciao create instance process --name bare --wait
	ciao exec bare -- curl -fsS --noproxy web --retry 20 --retry-all-errors --retry-delay 2 http://web`

// authority asks the cluster of an instance for its nodes, from the host, and returns the
// certificate of its authority.
func (p *binary) authority(checkout, name string) string {
	t := p.t
	t.Helper()
	onTheHost := exec.CommandContext(t.Context(), "sh", "-c", `eval "$1" && "$2" list nodes -f '{{.state}}' && exec cat "$CIAO_CA_CERT_FILE"`,
		"sh", p.must("env", name), filepath.Join(checkout, "bin/ciao"))
	said, err := onTheHost.CombinedOutput()
	certificate, ready := strings.CutPrefix(string(said), "ready\n")
	if err != nil || !ready {
		t.Errorf("the nodes of %s, as ciao on the host lists them: %q, %v", name, said, err)
	}
	return certificate
}

// followSteps runs the commands that create printed, as they are. They leave the instance web.
func (p *binary) followSteps(said string) {
	t := p.t
	_, said, _ = strings.Cut(said, " is ready after ")
	var steps []string
	for _, found := range regexp.MustCompile(`(?m)(?:\A.*?: |^  )(.+)$`).FindAllStringSubmatch(said, -1) {
		steps = append(steps, found[1])
	}
	if len(steps) != 5 {
		t.Fatalf("create printed the commands %q", steps)
	}
	connect, env, web, create, forward := steps[0], steps[1]+"\n", steps[2], steps[3], steps[4]
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Minute)
	defer cancel()
	shell := func(script string) *exec.Cmd {
		cmd := exec.CommandContext(ctx, "sh", "-ec", script)
		cmd.Dir, cmd.Env = p.dir, []string{"PATH=/usr/bin:/bin", "HOME=" + p.home, "XDG_DATA_HOME=" + p.home, "XDG_RUNTIME_DIR=" + os.Getenv("XDG_RUNTIME_DIR")}
		return cmd
	}
	for _, script := range []string{connect, env + create + "\nciao list nodes"} {
		if out, err := shell(script).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", script, err, out)
		}
	}
	for _, server := range []string{web, forward} {
		visit(t, shell(env+"exec "+server+" 2>&1"))
	}
}

// visit starts a server, and requests the first local address that it prints.
func visit(t testing.TB, server *exec.Cmd) {
	t.Helper()
	output, err := server.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, server.Start())
	defer func() { server.Process.Kill(); server.Wait() }()
	local, address := regexp.MustCompile(`([\w.-]*localhost|127\.0\.0\.1):\d+(/\S*)?`), ""
	for lines := bufio.NewScanner(output); address == "" && lines.Scan(); {
		t.Log(lines.Text())
		address = local.FindString(lines.Text())
	}
	curl := exec.CommandContext(t.Context(), "curl", "-fsSL", "--noproxy", "*", "--max-time", "120", "--cookie", "", "http://"+address)
	if out, err := curl.CombinedOutput(); err != nil {
		t.Errorf("%s: %q: %v\n%s", server, address, err, out)
	}
}

// copyOfCheckout copies the sources and the built programs. The test replaces one of those, while
// other tests use the original, which may also belong to another user.
func copyOfCheckout(t *testing.T) string {
	t.Helper()
	checkout := filepath.Join(t.TempDir(), "ciao")
	const script = `mkdir -p "$0/bin"
tar --exclude=./.git --exclude=./bin -c . | tar -x -C "$0"
cp bin/ccloudvm bin/ciao bin/singlevm bin/bat "$0/bin"`
	command := exec.CommandContext(t.Context(), "sh", "-ec", script, checkout)
	command.Dir = "../.."
	if out, err := command.CombinedOutput(); err != nil {
		t.Fatalf("copy the checkout after `make build`: %v\n%s", err, out)
	}
	return checkout
}

// edit builds ciao again, as after a change of its sources. Only its version differs.
func edit(t *testing.T, checkout string) (version string) {
	t.Helper()
	program := filepath.Join(checkout, "bin", "ciao")
	version = "edited-on-the-host"
	build := exec.CommandContext(t.Context(), "go", "build", "-trimpath", "-ldflags", "-s -w -X main.version="+version, "-o", program, "./cluster/cmd/ciao")
	build.Dir, build.Env = checkout, append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}
	return version
}
