package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/internal/require"
)

// binary is the real program, with a home of its own; images come from the user's cache.
type binary struct {
	t    testing.TB
	path string
	home string
	dir  string
	env  []string // besides that of the test
	said string   // what it wrote last on standard error
}

func build(t testing.TB) *binary {
	t.Helper()
	require.Guest(t)
	p := &binary{t: t, path: compile(t), home: t.TempDir(), dir: t.TempDir()}
	// With the image in the cache, nothing below needs the network: the proxy that the guest is
	// told of does not exist.
	store, err := image.Open("")
	require.NoError(t, err)
	if _, err := store.Ensure(t.Context(), image.Request{Name: "debian-12"}, nil); err != nil {
		t.Fatal(err)
	}
	return p
}

// compile builds ccloudvm and returns its path.
func compile(t testing.TB) string {
	t.Helper()
	require.Command(t, "go")
	path := filepath.Join(t.TempDir(), "ccloudvm")
	cmd := exec.CommandContext(t.Context(), "go", "build", "-o", path, "github.com/ciaocloud/ciao/ccloudvm/cmd/ccloudvm")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}
	return path
}

// call runs the program. Its data lies in the test's home, and everything else where the user has
// it.
func (p *binary) call(stdin string, args ...string) (code int, out string) {
	p.t.Helper()
	// Not the test's context: it ends before clean-ups run.
	ctx, cancel := context.WithTimeout(context.Background(), time.Hour)
	defer cancel()
	cmd := exec.CommandContext(ctx, p.path, args...)
	cmd.Env = append(os.Environ(), "XDG_DATA_HOME="+p.home, "HTTP_PROXY=http://user:secret@localhost:3128")
	cmd.Env = append(cmd.Env, p.env...)
	cmd.Dir, cmd.Stdin = p.dir, strings.NewReader(stdin)
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	err := cmd.Run()
	p.t.Logf("ccloudvm %s (exit code %d)\n%s", strings.Join(args, " "), cmd.ProcessState.ExitCode(), stderr.String())
	if p.said = stderr.String(); strings.Contains(p.said, ":secret") || strings.Contains(p.said, "p%40ss") || strings.Contains(p.said, companyLogin) {
		p.t.Error("a proxy password was shown")
	}
	if os.Getenv("CIAO_TEST_KVM") != "" && strings.Contains(p.said, "Emulation (TCG) is used") && !strings.Contains(p.said, "can only emulate") {
		p.t.Error("the guest is emulated, although CIAO_TEST_KVM is set")
	}
	if err != nil && cmd.ProcessState == nil {
		p.t.Fatal(err)
	}
	return cmd.ProcessState.ExitCode(), stdout.String()
}

func (p *binary) must(args ...string) string {
	p.t.Helper()
	code, out := p.call("", args...)
	if code != 0 {
		p.t.Fatalf("ccloudvm %s ended with %d:\n%s", strings.Join(args, " "), code, out)
	}
	return out
}

// TestDevelopmentVMDebian12 takes a real guest through its whole life.
func TestDevelopmentVMDebian12(t *testing.T) {
	require.Slow(t)
	t.Parallel()
	p := build(t)
	src, odd := filepath.Join(p.dir, "entwürfe"), filepath.Join(p.dir, "My Projects (old)")
	require.NoError(t, os.MkdirAll(filepath.Join(odd, "seen"), 0o777))
	require.NoError(t, os.MkdirAll(filepath.Join(src, "sub"), 0o777))
	require.NoError(t, os.WriteFile(filepath.Join(src, "file"), []byte("from the host\n"), 0o644))
	t.Cleanup(func() { p.call("", "delete", "--all") })

	// A set-up that ends as it likes is complete all the same.
	ending := filepath.Join(p.dir, "debian-12.yaml")
	require.NoError(t, os.WriteFile(ending, []byte("#cloud-config\nfinal_message: done\nbootcmd: [touch /run/bootcmd]\nruncmd:\n- exit 0\n"), 0o644))
	if name := p.must("create", ending, "--mount", "src,none,"+src, "--port", "8080-80", "--network", "lab", "--mount", odd); name != "debian-12\n" {
		t.Errorf("create says %q on standard output, want the name", name)
	}
	var made ccloudvm.Instance
	require.NoError(t, json.Unmarshal([]byte(p.must("status", "-o", "json")), &made))
	if made.State != ccloudvm.StateRunning || !made.Address.IsLoopback() || made.Address.String() == "127.0.0.1" || len(made.Phases) < 5 {
		t.Errorf("status: %+v", made)
	}

	p.must("run", "--", "test", "-d", odd+"/seen")
	p.inside(src)
	p.loginEnvironment(src)
	p.terminalTypes()
	p.copying(src)
	p.forwarding(made.Address)
	// An edit in a mount that the set-up did not access leaves its layer valid.
	require.NoError(t, os.WriteFile(filepath.Join(src, "edited"), nil, 0o644))
	p.another("debian-12", ending, "--mount", "src,none,"+src, "--port", "8080-80")

	p.must("stop")
	if out := p.must("ls", "-f", "{{.state}}"); out != "stopped\n" {
		t.Errorf("after stop: %q", out)
	}
	if code, _ := p.call("", "run", "--", "true"); code != exitState {
		t.Errorf("run in a stopped instance ended with %d, want %d", code, exitState)
	}
	added := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(added, "file"), []byte("added\n"), 0o644))
	p.env = []string{"HTTP_PROXY=", "http_proxy=", "HTTPS_PROXY=", "https_proxy="}
	p.must("start", "--mem", "768M", "--mount", "added,none,"+added+"/", "--network", "lab", "--network", "storage")
	p.followedTheHost()
	if out := p.must("run", "--", "getent", "ahostsv4", "debian-12.storage.internal"); !strings.HasPrefix(out, "10.213.2.2 ") {
		t.Errorf("its address in a network that it joins later: %q", out)
	}
	p.serve("127.0.0.1", 80)
	p.answers("tcp", made.Address, 8080)
	if out := p.must("run", "--", "cat", added+"/file"); out != "added\n" {
		t.Errorf("a directory that start adds: %q", out)
	}
	if out := p.must("run", "debian-12", "--", "sh", "-c", "cat ~/kept; cat "+src+"/file; grep -c processor /proc/cpuinfo"); out != "kept\nfrom the host\n1\n" {
		t.Errorf("after stop and start: %q", out)
	}
	p.lockedOut()
	if code, _ := p.call("", "run", "debian-12", "--", "sudo", "sh", "-c", "echo c > /proc/sysrq-trigger"); code != 255 {
		t.Errorf("a command whose guest panicked ended with %d, want 255", code)
	}
	if out := p.must("ls", "-f", "{{.state}}: {{.reason}}"); !strings.HasPrefix(out, "stopped: the guest's kernel panicked") {
		t.Errorf("after a panic: %q", out)
	}
	p.must("delete", "debian-12")
	if left, _ := filepath.Glob(filepath.Join(p.home, "ccloudvm/instances/*")); len(left) > 0 {
		t.Errorf("delete left %v", left)
	}
}

// inside looks at the guest from within.
func (p *binary) inside(src string) {
	t := p.t
	if out := p.must("run", "debian-12", "--", "printf", "%s|", "a b", "$HOME", "'", "--", "*"); out != "a b|$HOME|'|--|*|" {
		t.Errorf("arguments arrive as %q", out)
	}
	if out := p.must("run", "--tty", "--", "stty", "size"); strings.TrimSpace(out) != "24 80" {
		t.Errorf("its terminal has the size %q", out)
	}
	if code, out := p.call("input", "run", "--", "sh", "-c", "cat; exit 42"); code != 42 || out != "input" {
		t.Errorf("standard input and exit code: %d, %q", code, out)
	}
	if code, out := p.call("echo kept > kept; hostname; exit 7\n", "connect"); code != 7 || !strings.Contains(out, "debian-12") {
		t.Errorf("connect with a script on standard input: %d, %q", code, out)
	}
	if out := p.must("run", "--", "sudo", "-n", "sh", "-c", "id -u; cat "+src+"/file; findmnt -n -o FSTYPE "+src); out != "0\nfrom the host\n9p\n" {
		t.Errorf("sudo and the share: %q", out)
	}
	if out := p.must("run", "--", "sh", "-c", `echo "$http_proxy"; apt-config dump Acquire::http::Proxy`); !strings.HasPrefix(out, "http://user:secret@10.0.2.2:3128\n") ||
		!strings.Contains(out, `"http://user:secret@10.0.2.2:3128"`) {
		t.Errorf("the proxy in the guest: %q", out)
	}
	if out := p.must("run", "--", "sh", "-c", "getent ahosts debian-12.lab.internal; ip -o address show eth1"); !strings.Contains(out, "fd00:10:213:1::2 ") || !strings.Contains(out, " 10.213.1.2/24 ") {
		t.Errorf("its place in a network: %q", out)
	}
	work := p.dir
	p.dir = filepath.Join(src, "sub")
	if out := p.must("run", "--", "pwd"); out != p.dir+"\n" {
		t.Errorf("a command called inside a share runs in %q, want %s", out, p.dir)
	}
	p.dir = work
}

func (p *binary) copying(src string) {
	t := p.t
	p.must("copy", filepath.Join(src, "file"), "copied")
	p.must("copy", "debian-12", "-r", src, "tree")
	if out := p.must("run", "--", "cat", "copied", "tree/file"); out != "from the host\nfrom the host\n" {
		t.Errorf("copied into the guest: %q", out)
	}
	// As for a mount that is copied: the directory is the user's, the one above it root's.
	p.must("run", "--", "sh", "-c", `sudo install -d -o "$USER" "/srv/$0"`, filepath.Base(src))
	p.must("copy", "debian-12", "-r", src, "/srv")
	back := filepath.Join(p.dir, "back")
	p.must("copy", "-t", "copied", back)
	if b, err := os.ReadFile(back); err != nil || string(b) != "from the host\n" {
		t.Errorf("copied to the host: %q, %v", b, err)
	}
	if code, _ := p.call("", "copy", src, "elsewhere"); code != exitInvalid {
		t.Errorf("a directory without -r ended with %d, want %d", code, exitInvalid)
	}
}
