package cli

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/vmtest"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/internal/terminal"
)

func TestThrowawayRefusals(t *testing.T) {
	home(t)
	t.Chdir(t.TempDir())
	t.Setenv("KEY", "sk-value")
	for flags, want := range map[string]string{
		"--rm":                                                      "needs a workload",
		"--keep vm":                                                 "use --rm with a workload",
		"--rm --copy debian-12":                                     "git init",
		"--rm --output . debian-12":                                 "a directory of its own",
		"--rm --output a:/absent/a debian-12":                       "create that directory",
		"--rm --console /absent/log debian-12":                      "an existing directory",
		"--rm --result /absent/file debian-12":                      "an existing directory",
		"--rm --grace -1s debian-12":                                "negative",
		"--rm --allow a.test debian-12":                             "begin one with --egress",
		"--rm --egress @nmp debian-12":                              "@npm",
		"--rm --secret KEY=a.test debian-12":                        "only a sandbox",
		"--rm --egress b.test --secret KEY=a.test debian-12":        "--allow a.test",
		"--rm --egress a.test --secret UNSET=a.test debian-12":      "export it",
		"--rm --egress a.test --secret KEY=sk-value debian-12":      "a variable's name and its host",
		"--rm --egress a.test --secret sk-value=a.test debian-12":   "a variable's name and its host",
		"--rm --egress a.test --secret KEY=a.test -e KEY debian-12": "leave it out",
	} {
		code, _, said := call(strings.Fields("run " + flags + " -- true")...)
		if _, left, _ := call("ls", "-f", "{{.name}}"); code != exitInvalid || !strings.Contains(said, want) || strings.Contains(said, "sk-value") || left != "" {
			t.Errorf("%s: exit code %d, and %q is left: %s", flags, code, left, said)
		}
	}
}

func TestABadFlagReplacesAnEarlierResult(t *testing.T) {
	home(t)
	t.Chdir(t.TempDir())
	for _, flags := range []string{"--result r --timeout 30", "--unknown --result=r", "--result r -e =", "--result r --grace -1s"} {
		require.NoError(t, os.WriteFile("r", []byte(`{"exit_code":0,"cause":"command"}`), 0o600))
		code, _, _ := call(strings.Fields("run --rm " + flags + " debian-12 -- true --result other")...)
		if text, _ := os.ReadFile("r"); code == 0 || !strings.HasPrefix(string(text), fmt.Sprintf(`{"exit_code":%d,"cause":"ccloudvm"`, code)) {
			t.Errorf("%s: exit code %d, and the result is %s", flags, code, text)
		}
	}
}

// A sleeper is a `run --rm` whose command has begun.
type sleeper struct {
	*exec.Cmd
	name             string
	qemu, supervisor int
}

func (p *binary) sleep(flags ...string) *sleeper {
	s := &sleeper{Cmd: exec.CommandContext(p.t.Context(), p.path, "run", "--rm", "debian-12")}
	s.Args = slices.Concat(s.Args, flags, []string{"--", "sh", "-c", "trap 'touch report; exit' INT TERM; hostname; sleep 9999 & wait"})
	s.Dir = p.dir
	s.Env, s.Stderr = append(os.Environ(), "XDG_DATA_HOME="+p.home), p.t.Output()
	out, err := s.StdoutPipe()
	require.NoError(p.t, err)
	require.NoError(p.t, s.Start())
	line, err := bufio.NewReader(out).ReadString('\n')
	require.NoError(p.t, err)
	s.name = strings.TrimSpace(line)
	s.qemu, s.supervisor = p.pid(s.name, "qemu.pid"), p.pid(s.name, "supervisor.lock")
	return s
}

// pid returns the first number in a file of an instance.
func (p *binary) pid(name, file string) int {
	text, err := os.ReadFile(filepath.Join(p.home, "ccloudvm/instances", name, file))
	require.NoError(p.t, err)
	pid, err := strconv.Atoi(string(regexp.MustCompile(`\d+`).Find(text)))
	require.NoError(p.t, err)
	return pid
}

func TestDevelopmentVMThrowaway(t *testing.T) {
	require.Slow(t)
	t.Parallel()
	p := build(t)
	t.Cleanup(func() { p.call("", "delete", "--all", "--force") })
	once := func(want int, script string, flags ...string) string {
		t.Helper()
		code, out := p.call("input", append(append([]string{"run", "--rm", "debian-12"}, flags...), "--", "sh", "-c", script)...)
		if code != want {
			t.Fatalf("%s: exit code %d, want %d", script, code, want)
		}
		return out
	}
	left := func() []string {
		all, _ := filepath.Glob(filepath.Join(p.home, "ccloudvm/instances/*/instance.json"))
		return all
	}
	if out := once(3, "cat; mkdir r; echo failed >r/log; exit 3", "--output", "r"); out != "input" {
		t.Errorf("the output is %q", out)
	}
	once(0, "[ ! -e r ]", "--keep")
	if out := once(exitTimeout, "sleep 9999 & echo done; exit 7", "--result", "result"); out != "done\n" {
		t.Errorf("with a background child, the output is %q", out)
	}
	p.onHost(`grep '^{"exit_code":7,"cause":"command"}$' result`)
	once(exitGuest, "true", "--output", "absent")
	once(exitTimeout, "trap 'sleep 2; echo late >late; exit' TERM; sleep 9999 & wait", "--timeout", "30s", "--grace", "5m", "--output", "late", "--result", "result")
	if !strings.Contains(p.said, "waiting up to 5m0s") {
		t.Errorf("during the grace period: %s", p.said)
	}
	p.onHost(`grep '"exit_code":7,"cause":"timeout"' result`)
	if p.onHost("grep failed r/log; grep late late"); len(left()) > 0 {
		t.Fatalf("%q are left", left())
	}
	p.onHost(`XDG_DATA_HOME=$1 HTTP_PROXY=http://user:secret@localhost:3128 "$0" run --rm --output early --result result debian-12 -- sh -c 'touch early; yes' | head -1
ls early; grep '"exit_code":141' result`, p.path, p.home)
	const crash = "echo c | sudo tee /proc/sysrq-trigger"
	once(exitConnection, crash)
	if !strings.Contains(p.said, "Kernel panic") || strings.Contains(p.said, "ccloudvm logs") || strings.Contains(p.said, "ccloudvm start") {
		t.Errorf("after a panic: %s", p.said)
	}
	once(exitConnection, crash, "--console", "console.log")
	p.onHost("grep 'Kernel panic' console.log")
	once(1, "touch kept; false", "--keep")
	p.must("run", "--", "ls", "kept")
	p.must("delete")

	interrupted, killed, orphaned := p.sleep("--grace", "20s", "--output", "report"), p.sleep(), p.sleep()
	require.NoError(t, interrupted.Process.Signal(os.Interrupt))
	if interrupted.Wait(); interrupted.ProcessState.ExitCode() != exitInterrupted || !vmtest.Gone(interrupted.qemu) || len(left()) != 2 {
		t.Errorf("after Ctrl-C: %v, and %q are left", interrupted.ProcessState, left())
	}
	p.onHost("ls report")
	require.NoError(t, killed.Process.Kill())
	killed.Wait()
	require.Eventually(t, "the supervisor deletes its VM", func() bool { return vmtest.Gone(killed.qemu) && len(left()) == 1 })
	require.NoError(t, orphaned.Process.Signal(syscall.SIGSTOP))
	require.NoError(t, syscall.Kill(orphaned.supervisor, syscall.SIGKILL))
	require.NoError(t, orphaned.Process.Kill())
	orphaned.Wait()
	require.Eventually(t, "QEMU ends with its supervisor", func() bool { return vmtest.Gone(orphaned.qemu) })
	if names := p.must("ls", "-f", "{{.name}}"); names != "" {
		t.Errorf("the next command lists %q", names)
	}
}

func TestUnusableHome(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(file, nil, 0o600))
	for _, env := range [][2]string{{"", ""}, {file, ""}, {file, t.TempDir()}} {
		t.Setenv("HOME", env[0])
		t.Setenv("XDG_CACHE_HOME", env[1])
		t.Setenv("XDG_DATA_HOME", "")
		t.Setenv(image.CacheVariable, "")
		if code, _, said := call("run", "--rm", "debian-12", "--", "true"); code != exitHost || !strings.Contains(said, "XDG_DATA_HOME and XDG_CACHE_HOME") {
			t.Errorf("HOME and cache %q: exit code %d: %s", env, code, said)
		}
	}
}

func TestProgressOnlyIfSlowOrFailed(t *testing.T) {
	for name, tt := range map[string]struct {
		patience time.Duration
		err      error
		shown    bool
	}{"quick": {time.Hour, nil, false}, "failed": {time.Hour, io.EOF, true}, "slow": {0, nil, true}} {
		var said strings.Builder
		c := &command{streams: terminal.Streams{Err: &said}}
		c.watchQuietly(tt.patience, func(report instance.Report) error {
			report(instance.Event{Kind: instance.PhaseBegins, Text: "wake"})
			report(instance.Event{Kind: instance.Remark, Text: "cached"})
			report(instance.Event{Kind: instance.Message, Text: "warning"})
			return tt.err
		})
		if text := said.String(); (text != "warning\n") != tt.shown || strings.Count(text, "warning") != 1 || strings.Contains(text, "cached") != tt.shown {
			t.Errorf("%s: %q", name, text)
		}
	}
}

func TestResultFile(t *testing.T) {
	t.Chdir(t.TempDir())
	const success = `{"exit_code":0,"cause":"command"}` + "\n"
	expect := func(name, want string) {
		t.Helper()
		if text, err := os.ReadFile(name); string(text) != want {
			t.Errorf("%s has %q, %v", name, text, err)
		}
	}
	log, err := os.Create("log")
	require.NoError(t, err)
	defer log.Close()
	log.WriteString("output\n")
	record, err := openResult(fmt.Sprint("/dev/fd/", log.Fd()))
	require.NoError(t, err)
	require.NoError(t, record(nil))
	expect("log", "output\n"+success)

	for _, inGuest := range []string{"rm -rf build", "ln -s ../log build/result"} {
		require.NoError(t, errors.Join(os.MkdirAll("build", 0o755), os.WriteFile("build/result", []byte("stale"), 0o644)))
		record, err := openResult("build/result")
		require.NoError(t, err)
		expect("build/result", "")
		require.NoError(t, errors.Join(exec.Command("sh", "-c", inGuest).Run(), record(nil)))
		expect("build/result", success)
	}
	expect("log", "output\n"+success)
}
