package cli

import (
	"crypto/rand"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/internal/require"
)

// newAgentUser returns a developer in a repository with a page. Its agent "shell" is sh.
func newAgentUser(t testing.TB) *developer {
	require.Command(t, "tmux")
	d := newDeveloper(t)
	t.Cleanup(func() { d.call("", "delete", "--all", "--force") })
	config := t.TempDir()
	d.env = append(d.env, "XDG_CONFIG_HOME="+config)
	d.onHost(`mkdir -p "$0"; printf %s "$1" >"$0/shell.yaml"`, config+"/ccloudvm/agents", "title: A shell\ncommand: [sh]\nprompt: [sh, -ec, '{prompt}']\n")
	d.generate(`git init -q -b main app; cd app; git config user.name a; git config user.email a@example.com
echo page >index.html; seq 20 >notes; git add .; git commit -qm first`)
	return d
}

// merge types the last line of a summary.
func (p *binary) merge(summary string) {
	p.t.Helper()
	lines := strings.Split(strings.TrimSpace(summary), "\n")
	if last := lines[len(lines)-1]; strings.Contains(last, "git merge") {
		p.onHost(last)
	} else {
		p.t.Fatalf("the summary does not end with a merge:\n%s", summary)
	}
}

// A window is a terminal in which ccloudvm runs.
type window struct {
	t      testing.TB
	socket string
}

// inWindow starts ccloudvm in a new terminal, which stays open afterwards.
func (p *binary) inWindow(args ...string) *window {
	w := &window{p.t, filepath.Join(os.TempDir(), "ccloudvm-test-"+rand.Text())}
	cmd := exec.Command("tmux", slices.Concat([]string{"-u", "-S", w.socket, "-f", os.DevNull, "new-session", "-d", "-x", "200", "-y", "50",
		"sh", "-c", `"$@"; echo "exit code $?"; exec cat`, "sh", p.path}, args)...)
	cmd.Dir, cmd.Env = p.dir, slices.Concat(os.Environ(), []string{"XDG_DATA_HOME=" + p.home}, p.env)
	require.NoError(p.t, cmd.Run())
	p.t.Cleanup(w.close)
	return w
}

func (w *window) tmux(args ...string) string {
	out, _ := exec.Command("tmux", append([]string{"-S", w.socket}, args...)...).Output() // await reports a failure
	return string(out)
}

func (w *window) close() {
	w.tmux("kill-server")
	os.Remove(w.socket)
}

// await waits for a text on the screen, and returns what precedes the line with the exit code.
func (w *window) await(pattern string) string {
	w.t.Helper()
	for deadline := time.Now().Add(15 * time.Minute); ; time.Sleep(200 * time.Millisecond) {
		screen := w.tmux("capture-pane", "-p", "-J")
		before, _, exited := strings.Cut(screen, "exit code ")
		if regexp.MustCompile(pattern).MatchString(screen) {
			return before
		} else if exited || time.Now().After(deadline) {
			w.t.Fatalf("the terminal does not show %q:\n%s", pattern, screen)
		}
	}
}

// enter types a line. An agent takes text that arrives together with Enter for pasted text.
func (w *window) enter(line string) {
	w.t.Helper()
	w.tmux("send-keys", "-l", line)
	w.await(regexp.QuoteMeta(line))
	time.Sleep(2 * time.Second) // no agent shows when it has stopped waiting for more
	w.tmux("send-keys", "Enter")
}

// TestDevelopmentVMAgentSessions follows agents through all the ways in which they can end.
func TestDevelopmentVMAgentSessions(t *testing.T) {
	require.Slow(t)
	d := newAgentUser(t)
	fails := func(want int, args ...string) {
		t.Helper()
		if code, _ := d.call("", args...); code != want {
			t.Fatalf("exit code %d, want %d", code, want)
		}
	}
	lists := func(want string) {
		t.Helper()
		if got := d.must("agent", "-f", "{{.name}} {{.branch}} {{.state}} {{.commits}} {{.refused}}"); got != want {
			t.Errorf("the list is\n%swant\n%s", got, want)
		}
	}

	// It crashes, after it has committed the user's changes along with its own.
	d.onHost(`sed -i 1s/$/-mine/ notes; echo mine >draft`)
	fails(3, "agent", "shell", "--image", "build", "--mem", "1G", "--disk", "8G", "--", `grep -q mine draft; curl -fsS localhost:8000 >fetched
sed -i 20s/$/-its/ notes; git add -A; git commit -qm one; echo two >two; curl -s http://unlisted.test; exit 3`)
	if !strings.Contains(d.said, "--allow unlisted.test") || !strings.Contains(d.said, "The application in app-main: http://") {
		t.Error("the output lacks the refused host or the URL")
	}
	summary := d.said
	lists("app-main main ended 2 [unlisted.test:80]\n")
	d.merge(summary)
	d.onHost(`grep page fetched; grep two two; grep -x 1-mine notes; grep -x 20-its notes
[ "$(git status --porcelain)" = " M notes
?? draft" ]; git add -A; git commit -qm mine`)

	// The next one starts from the new checkout. Its terminal closes while another branch's agent
	// runs.
	w := d.inWindow("agent", "shell")
	w.await(`Ctrl-\\ detaches`)
	w.enter(`last=$(git log -1 --format=%s); echo rea''dy`)
	w.await("ready")
	w.close()
	d.onHost("git switch -qc second")
	d.must("agent", "shell", "--detach", "--mem", "1G", "--disk", "8G", "--", "until [ -e /tmp/go ]; do sleep 1; done; git branch --show-current >branch")
	fails(exitState, "agent", "shell", "--", "true")
	lists("app-main main running 0 []\napp-second second running 0 []\n")
	d.must("run", "--", "touch", "/tmp/go")
	require.Eventually(t, "the work of the unattended agent arrives", func() bool {
		out, _ := exec.Command("git", "-C", d.dir, "show", "agent-app-second:branch").Output()
		return string(out) == "second\n"
	})
	d.must("delete", "app-second")
	d.onHost("git switch -q main")
	w = d.inWindow("agent", "shell")
	w.await("ready")
	w.enter(`echo $last >last; exit`)
	d.merge(w.await("exit code 0"))
	d.onHost("grep -x mine last")

	// The host loses its power.
	d.must("agent", "shell", "--detach", "--", "echo three >three; sleep 15; touch /tmp/written; sleep 1000")
	d.must("run", "--", "sh", "-c", "until [ -e /tmp/written ]; do sleep 1; done")
	d.must("quit")
	fails(exitGuest, "agent", "shell")
	d.merge(d.said)
	d.onHost("grep three three")

	// The guest's disk fills up.
	fails(1, "agent", "shell", "--", "echo four >four; sudo fallocate -l 9G /var/tmp/full || sudo sh -c 'cat /dev/zero >/var/tmp/more'")
	d.merge(d.said)
	d.onHost("grep four four")
	d.must("delete")

	if code, _ := d.call("it's piped\n", "agent", "shell", "--count", "2", "--name", "try", "--mem", "1G", "--disk", "8G", "--", "hostname >host; cat >input"); code != 0 {
		t.Fatalf("--count: exit code %d", code)
	}
	urls := regexp.MustCompile(`http://\S+`).FindAllString(d.said, -1)
	if len(urls) != 2 || urls[0] == urls[1] {
		t.Errorf("the URLs are %q", urls)
	}
	d.onHost("git show agent-try-1:host | grep try-1; git show agent-try-2:host | grep try-2; git show agent-try-2:input | grep piped")
	d.must("delete", "--all")
}

func TestAgentIsRefusedBeforeItsVMStarts(t *testing.T) {
	require.Command(t, "git")
	app := filepath.Join(home(t), "app")
	require.NoError(t, exec.Command("git", "init", "-q", app).Run())
	t.Chdir(app)
	t.Setenv("GOOGLE_GEMINI_BASE_URL", "")
	for _, tt := range []struct{ key, args, want string }{
		{"", "-- fix", "export GEMINI_API_KEY"},
		{"a\nb", "-- fix", "line break"},
		{"key", "", "without a terminal"},
		{"key", "--egress any -- fix", "--env GEMINI_API_KEY"},
	} {
		t.Setenv("GEMINI_API_KEY", tt.key)
		if code, _, said := call(strings.Fields("agent gemini " + tt.args)...); code != exitInvalid || !strings.Contains(said, tt.want) {
			t.Errorf("%s: exit code %d: %s", tt.args, code, said)
		}
	}
	if _, out, _ := call("instances", "-f", "{{.name}}"); out != "" {
		t.Errorf("there are VMs: %s", out)
	}
}
