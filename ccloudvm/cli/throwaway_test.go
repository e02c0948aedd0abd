package cli

import (
	"bufio"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm/vmtest"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestThrowawayRefusals(t *testing.T) {
	home(t)
	t.Chdir(t.TempDir())
	t.Setenv("KEY", "sk-value")
	for flags, want := range map[string]string{
		"--rm":                                                      "name a workload",
		"--keep vm":                                                 "add --rm",
		"--rm --copy debian-12":                                     "git init",
		"--rm --output . debian-12":                                 "a directory of its own",
		"--rm --output a:/absent/a debian-12":                       "create that directory",
		"--rm --console /absent/log debian-12":                      "an existing directory",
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

// A sleeper is a `run --rm` whose command has begun.
type sleeper struct {
	*exec.Cmd
	name             string
	qemu, supervisor int
}

func (p *binary) sleep() *sleeper {
	s := &sleeper{Cmd: exec.CommandContext(p.t.Context(), p.path, "run", "--rm", "debian-12", "--", "sh", "-c", "hostname; exec sleep 9999")}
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
	once(exitGuest, "true", "--output", "absent")
	once(exitTimeout, "echo late >late; sleep 9999", "--timeout", "45s", "--output", "late")
	if p.onHost("grep failed r/log; grep late late"); len(left()) > 0 {
		t.Fatalf("%q are left", left())
	}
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

	interrupted, killed, orphaned := p.sleep(), p.sleep(), p.sleep()
	require.NoError(t, interrupted.Process.Signal(os.Interrupt))
	if interrupted.Wait(); interrupted.ProcessState.ExitCode() != exitInterrupted || !vmtest.Gone(interrupted.qemu) || len(left()) != 2 {
		t.Errorf("after Ctrl-C: %v, and %q are left", interrupted.ProcessState, left())
	}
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
