package create

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/ccloudvm/vmtest"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/internal/statefile"
)

// fakeSetUp is a creation whose guest is a [vmtest.FakeGuest].
type fakeSetUp struct {
	t     *testing.T
	m     *instance.Manager
	g     *vmtest.FakeGuest
	draft *instance.Draft
	run   state.Run
	file  string   // the workload
	told  []string // what the user has seen of the latest attempt
}

func newFakeSetUp(t *testing.T) *fakeSetUp {
	require.QEMU(t) // which a creation looks for
	t.Setenv("CIAO_TEMPLATES", t.TempDir())
	m := newManager(t.TempDir())
	require.NoError(t, os.MkdirAll(m.Layout.Dir("vm"), 0o700))
	g := vmtest.NewFakeGuest(t, m.Layout.Dir("vm"))
	require.NoError(t, os.Mkdir(filepath.Join(g.Root, "etc"), 0o755))
	g.Write("bin/sync", "#!/bin/sh\n")
	g.Write("var/log/cloud-init.log", "")
	at := netip.MustParseAddrPort(g.Listener.Addr().String())
	r := &state.Record{Name: "vm", User: "me", HostKey: g.Host.PublicLine, Address: at.Addr()}
	r.Spec.VM.Ports = []ccloudvm.Port{{Host: int(at.Port()), Guest: ccloudvm.SSHPort}}
	require.NoError(t, statefile.WriteJSON(fileOf(m, "vm", "instance.json"), r, false))
	run := state.Run{ID: "1", Accelerator: qemu.Accelerator{Kind: qemu.KVM}}
	return &fakeSetUp{t: t, m: m, g: g, draft: reopen(t, m, "vm").draft, run: run, file: filepath.Join(t.TempDir(), "vm.yaml")}
}

// write writes a workload with these items of runcmd.
func (f *fakeSetUp) write(commands ...string) {
	text := "version: 1\nvm: {mem_mib: 128}\n---\nruncmd:\n- " + strings.Join(commands, "\n- ") + "\n"
	require.NoError(f.t, os.WriteFile(f.file, []byte(text), 0o600))
}

// attempt reads the workload, as create and create --resume do.
func (f *fakeSetUp) attempt() *creation {
	t := f.t
	f.told = nil
	c, err := newCreation(t.Context(), f.m, state.CreateRequest{Workload: f.file, Accelerator: "tcg"}, func(e instance.Event) {
		f.told = append(f.told, map[instance.EventKind]string{
			instance.TaskBegins: "begin ", instance.TaskSucceeded: "ok ", instance.TaskFailed: "FAIL ", instance.LogTail: "log ", instance.PhaseNote: "note ",
		}[e.Kind]+e.Text)
	})
	require.NoError(t, err)
	c.draft, c.record = f.draft, f.draft.Record
	c.guest = newProvisioning("vm", files{f.m.Layout.Dir("vm"), f.run}, c.phases.pass)
	c.guest.run = f.run
	c.cache, err = serveDownloads(t.TempDir(), http.DefaultClient)
	require.NoError(t, err)
	t.Cleanup(c.cache.close)
	require.NoError(t, c.describe())
	return c
}

// script returns the command with which cloud-init would run the creation's runcmd.
func (f *fakeSetUp) script(c *creation) *exec.Cmd {
	var config struct{ Runcmd []any }
	require.NoError(f.t, json.Unmarshal(bytes.TrimPrefix(c.userData, []byte("#cloud-config\n")), &config))
	text := "#!/bin/sh\n"
	for _, command := range config.Runcmd {
		if words, ok := command.([]any); ok {
			command = "'" + words[0].(string) + "'"
		}
		text += command.(string) + "\n"
	}
	f.g.Write("var/lib/cloud/instance/scripts/runcmd", f.g.Place.Replace(text))
	return f.g.Command("env -i PATH=$PATH sh /var/lib/cloud/instance/scripts/runcmd >> /var/log/cloud-init-output.log 2>&1")
}

// finish reports the end of a boot, and lets the creation judge it.
func (f *fakeSetUp) finish(c *creation) error {
	f.g.Runs("echo finished > /dev/virtio-ports/org.ciao.progress")
	if err := c.guest.follow(f.t.Context()); err != nil {
		return err
	}
	return c.enter(f.t.Context(), f.run)
}

// create runs a set-up that takes one boot.
func (f *fakeSetUp) create() error {
	c := f.attempt()
	f.g.Boots()
	if f.script(c).Run() != nil {
		f.g.Write("run/cloud-init/result.json", `{"v1": {"errors": ["('scripts-user', RuntimeError('Runparts: 1 failures'))"]}}`)
	} else {
		f.g.Write("var/log/cloud-init.log", "finish: modules-final/config-scripts-user: SUCCESS: config-scripts-user ran successfully\n")
	}
	return f.finish(c)
}

func (f *fakeSetUp) resume() error {
	c := f.attempt()
	c.guest.recall()
	if c.resumed = c.guest.begun; !c.resumed {
		f.t.Fatal("the creation has forgotten that the commands had begun")
	}
	return c.enter(f.t.Context(), f.run)
}

// TestFailingCommands: a set-up fails exactly where cloud-init reports an error.
func TestFailingCommands(t *testing.T) {
	for _, tt := range []struct {
		name     string
		commands []string
		err      string
		told     []string // warnings and logs
	}{
		{"the last command", []string{"echo before", "echo why; (exit 2)"}, "the set-up failed: `echo why; (exit 2)` exited with status 2", []string{"log why"}},
		{"an earlier command", []string{"(exit 3)", "echo"}, "", []string{"warning: `(exit 3)` exited with status 3"}},
		{"a status that is checked", []string{"(exit 3)", "test $? = 3"}, "", nil},
		{"exit", []string{"printf why; exit 1", "echo"}, "the set-up failed: `printf why; exit 1` failed", []string{"log why"}},
		{"exit 0", []string{"exit 0", "(exit 1)"}, "", nil},
		{"set -e", []string{"set -euC", "test a = b && echo", "echo why; (exit 1)", "echo"}, "the set-up failed: `echo why; (exit 1)` failed",
			[]string{"warning: `test a = b && echo` exited with status 1", "log why"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := newFakeSetUp(t)
			f.write(tt.commands...)
			if err := f.create(); (err != nil) != (tt.err != "") || err != nil && (err.Error() != tt.err || !errors.Is(err, ccloudvm.ErrGuest)) {
				t.Errorf("create = %v, want %q", err, tt.err)
			}
			told := slices.DeleteFunc(f.told, func(s string) bool { return !strings.HasPrefix(s, "log ") && !strings.HasPrefix(s, "warning") })
			if !slices.Equal(told, tt.told) {
				t.Errorf("the user saw %q, want %q", told, tt.told)
			}
		})
	}
}

// TestResumeRestoresTheShell runs in both shells that guests have as /bin/sh.
func TestResumeRestoresTheShell(t *testing.T) {
	for _, shell := range []string{"sh", "bash"} {
		t.Run(shell, func(t *testing.T) {
			f := newFakeSetUp(t)
			path, err := exec.LookPath(shell)
			require.NoError(t, errors.Join(err, os.Symlink(path, filepath.Join(f.g.Root, "bin/sh"))))
			write := func(last string) {
				f.write("mkdir '/etc/my app' && cd '/etc/my app'", "export STAGE=dev; umask 027; set -u",
					`local=$(printf "it's\n\$two")`, "greet() { echo hello; }", "echo once >> /etc/log", "STAGE=$STAGE-x; "+last)
			}
			write("cd ..; (exit 1)")
			if err := f.create(); err == nil {
				t.Fatal("the set-up succeeded")
			}
			write("(exit 128)") // git's status must not be taken for a signal
			if err := f.resume(); !errors.Is(err, ccloudvm.ErrGuest) || !strings.HasSuffix(err.Error(), "(exit 128)` exited with status 128") {
				t.Fatalf("the first resume: %v", err)
			}
			write(`echo "${PWD##*/} $(printenv STAGE) $local $(umask) $(greet) ${HOME-nohome} $(echo $- | tr -cd u)" >> /etc/log`)
			require.NoError(t, f.resume())
			log, err := os.ReadFile(filepath.Join(f.g.Root, "etc/log"))
			if want := "once\nmy app dev-x it's\n$two 0027 hello nohome u\n"; err != nil || string(log) != want {
				t.Errorf("the commands wrote %q, %v; want %q", log, err, want)
			}
			if left, _ := filepath.Glob(f.g.Root + "/var/lib/cloud/instance/ccloudvm-state"); len(left) > 0 {
				t.Error("the saved variables outlive the set-up")
			}
		})
	}
}

// TestModuleFailsBeforeAReboot: cloud-init's result covers only the last boot.
func TestModuleFailsBeforeAReboot(t *testing.T) {
	f := newFakeSetUp(t)
	f.write("echo")
	c := f.attempt()
	f.g.Boots()
	require.NoError(t, f.script(c).Run())
	f.g.Write("var/log/cloud-init.log", "x - handlers.py[DEBUG]: finish: init-network/config-write-files: FAIL: running\n")
	f.g.Boots() // as after power_state
	eventually(t, "the second boot is reported", func() bool { c.guest.read(); return c.guest.boots == 2 })
	if err := f.finish(c); !errors.Is(err, ccloudvm.ErrGuest) || err.Error() != "cloud-init failed: write-files" {
		t.Errorf("create = %v", err)
	}
}

// TestSetUpThatIsCutOff takes a set-up through a reboot in its middle, a package that cannot be
// installed and a task that fails, as cloud-init and its user do.
func TestSetUpThatIsCutOff(t *testing.T) {
	f := newFakeSetUp(t)
	g, resume := f.g, f.resume
	write := func(gate string) {
		f.write("echo one >> /etc/log", "[reboot]", "echo two >> /etc/log",
			`${{beginTask . "The gate is open"}}`, gate, "${{endTaskCheck .}}", "echo three >> /etc/log")
	}
	write("ls /etc/gate")
	c := f.attempt()

	// The first boot, in which cloud-init gets no package, and its script ends with the guest.
	const module = "config-package-update-upgrade-install"
	g.Write("var/log/cloud-init.log", "x - handlers.py[DEBUG]: start: modules-final/"+module+": running\nx - handlers.py[DEBUG]: finish: modules-final/"+module+": FAIL: running\n")
	g.Write("bin/cloud-init", "#!/bin/sh\necho \"x - handlers.py[DEBUG]: finish: single/"+module+": SUCCESS: ran successfully\" >> "+g.Root+"/var/log/cloud-init.log\n")
	g.Boots()
	script := f.script(c)
	require.NoError(t, script.Start())
	eventually(t, "the restart is ordered", func() bool {
		c.guest.read()
		return c.guest.step == 2
	})
	syscall.Kill(-script.Process.Pid, syscall.SIGKILL)
	script.Wait()

	g.Boots()
	if err := f.finish(c); !errors.Is(err, ccloudvm.ErrGuest) || !strings.Contains(err.Error(), "cloud-init failed: package-update-upgrade-install") {
		t.Fatalf("a package that cannot be had, before a restart: %v", err)
	}

	if err := resume(); !errors.Is(err, ccloudvm.ErrGuest) || !strings.Contains(err.Error(), "a task of the workload failed: The gate is open") {
		t.Fatalf("a task that fails: %v", err)
	}
	gate := "ls: cannot access '" + g.Root + "/etc/gate': No such file or directory"
	if diff := cmp.Diff([]string{
		"checks", "begin package-update-upgrade-install of cloud-init", "ok package-update-upgrade-install of cloud-init",
		"provisioning", "note echo two >> /etc/log", "begin The gate is open", "FAIL The gate is open", "log " + gate,
	}, f.told); diff != "" {
		t.Errorf("what the user sees (-want +got):\n%s", diff)
	}

	write("ls /etc") // its author mends the workload
	require.NoError(t, resume())
	if log, err := os.ReadFile(filepath.Join(g.Root, "etc/log")); err != nil || string(log) != "one\ntwo\nthree\n" {
		t.Errorf("the commands left %q, %v", log, err)
	}
	if resume() != nil || len(f.told) != 1 {
		t.Errorf("once more, where nothing is left to do: %q", f.told)
	}
}

func TestFailures(t *testing.T) {
	for result, want := range map[string]string{
		`{"v1": {"datasource": "DataSourceNoCloud", "errors": []}}`: "[] <nil>",
		`{"v1": {"errors": ["('scripts_user', RuntimeError())"]}}`:  "[('scripts_user', RuntimeError())] <nil>",
		`not JSON`: "[] cloud-init left a result that cannot be read: invalid character 'o' in literal null (expecting 'u')",
	} {
		failed, err := failures([]byte(result))
		if got := fmt.Sprint(failed, " ", err); got != want {
			t.Errorf("%s: %s, want %s", result, got, want)
		}
	}
}

// TestExplain has errors as cloud-init 22.4 writes them into its result.
func TestExplain(t *testing.T) {
	process := func(module, command string) string {
		return fmt.Sprintf(`('%s', ProcessExecutionError("Unexpected error while running command.\nCommand: [%s]\nExit code: 100\nReason: -\nStdout: -\nStderr: -"))`, module, command)
	}
	for failure, want := range map[string]string{
		process("package-update-upgrade-install", "'apt-get', 'install', 'nope'"): "package-update-upgrade-install: `apt-get install nope` exited with status 100",
		process("bootcmd", "'/bin/sh', '/var/tmp/x.sh'"):                          "bootcmd: `ls /nope` exited with status 100",
		`('write-files', OSError('Unknown user or group: nobody2'))`:              "write-files: Unknown user or group: nobody2",
		"something else\x1b[2J": "something else",
	} {
		if got := explain(failure, []byte(`{"bootcmd": ["true", ["ls", "/nope"]]}`)); got != want {
			t.Errorf("%s: %q, want %q", failure, got, want)
		}
	}
}
