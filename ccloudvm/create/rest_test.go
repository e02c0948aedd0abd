package create

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/vmtest"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/internal/statefile"
)

// TestSetUpThatIsCutOff takes a set-up through a restart in its middle, a package that cannot be
// had and a task that fails, as cloud-init and its user do.
func TestSetUpThatIsCutOff(t *testing.T) {
	require.QEMU(t) // which a creation looks for
	t.Setenv("CIAO_TEMPLATES", t.TempDir())
	m := newManager(t.TempDir())
	require.NoError(t, os.MkdirAll(m.Layout.Dir("vm"), 0o700))
	g := vmtest.NewFakeGuest(t, m.Layout.Dir("vm"))
	at := netip.MustParseAddrPort(g.Listener.Addr().String())
	r := &instance.Record{Name: "vm", User: "me", HostKey: g.Host.PublicLine, Address: at.Addr(),
		Spec: ccloudvm.Spec{VM: ccloudvm.VM{Ports: []ccloudvm.Port{{Host: int(at.Port()), Guest: ccloudvm.SSHPort}}}}}
	run := instance.Run{ID: "1", Accelerator: qemu.Accelerator{Kind: qemu.KVM}}
	require.NoError(t, statefile.WriteJSON(fileOf(m, "vm", "instance.json"), r, false))
	draft := reopen(t, m, "vm").draft

	file := filepath.Join(t.TempDir(), "vm.yaml")
	write := func(gate string) {
		t.Helper()
		text := "version: 1\nvm: {mem_mib: 128}\n---\nruncmd:\n- echo one >> /etc/log\n- [reboot]\n- echo two >> /etc/log\n" +
			"- ${{beginTask . \"The gate is open\"}}\n- " + gate + "\n- ${{endTaskCheck .}}\n- echo three >> /etc/log\n"
		require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
	}
	var told []string
	try := func() *creation {
		t.Helper()
		c, err := newCreation(t.Context(), m, instance.CreateRequest{Workload: file, Accelerator: "tcg"}, func(e instance.Event) {
			told = append(told, map[instance.EventKind]string{instance.TaskBegins: "begin ", instance.TaskSucceeded: "ok ", instance.TaskFailed: "FAIL ", instance.LogTail: "log ", instance.PhaseBegins: "", instance.PhaseNote: "note "}[e.Kind]+e.Text)
		})
		require.NoError(t, err)
		c.draft, c.record, c.guest = draft, draft.Record, newProvisioning("vm", files{m.Layout.Dir("vm"), run}, c.phases.pass)
		c.guest.run = run
		c.cache, err = serveDownloads(t.TempDir(), http.DefaultClient)
		require.NoError(t, err)
		t.Cleanup(c.cache.close)
		require.NoError(t, c.describe())
		return c
	}
	write("ls /etc/gate")
	require.NoError(t, os.Mkdir(filepath.Join(g.Root, "etc"), 0o755))
	c := try()

	// The first boot, in which cloud-init gets no package, and its script ends with the guest.
	userData, err := render(c.workload, c.workspace, guest.Key{}, c.cache.token)
	require.NoError(t, err)
	var config struct{ Runcmd []any }
	require.NoError(t, json.Unmarshal([]byte(strings.TrimPrefix(string(userData), "#cloud-config\n")), &config))
	text := "#!/bin/sh\n"
	for _, command := range config.Runcmd {
		if words, ok := command.([]any); ok {
			command = "'" + words[0].(string) + "'"
		}
		text += command.(string) + "\n"
	}
	g.Write("var/lib/cloud/instance/scripts/runcmd", g.Place.Replace(text))
	const module = "config-package-update-upgrade-install"
	g.Write("var/log/cloud-init.log", "x - handlers.py[DEBUG]: start: modules-final/"+module+": running\nx - handlers.py[DEBUG]: finish: modules-final/"+module+": FAIL: running\n")
	g.Write("bin/cloud-init", "#!/bin/sh\necho \"x - handlers.py[DEBUG]: finish: single/"+module+": SUCCESS: ran successfully\" >> "+g.Root+"/var/log/cloud-init.log\n")
	g.Boots()
	script := g.Command("sh /var/lib/cloud/instance/scripts/runcmd")
	require.NoError(t, script.Start())
	eventually(t, "the restart is ordered", func() bool {
		c.guest.read()
		return c.guest.step == 2
	})
	syscall.Kill(-script.Process.Pid, syscall.SIGKILL)
	script.Wait()

	g.Boots()
	g.Runs("echo finished > /dev/virtio-ports/org.ciao.progress")
	err = c.guest.follow(t.Context())
	if err == nil {
		err = c.enter(t.Context(), run)
	}
	if !errors.Is(err, ccloudvm.ErrGuest) || !strings.Contains(err.Error(), "cloud-init failed: package-update-upgrade-install") {
		t.Fatalf("a package that cannot be had, before a restart: %v", err)
	}

	resume := func() error {
		t.Helper()
		told = nil
		c = try()
		c.guest.recall()
		if c.resumed = c.guest.begun; !c.resumed {
			t.Fatal("nobody remembers that the commands had begun")
		}
		return c.enter(t.Context(), run)
	}
	if err := resume(); !errors.Is(err, ccloudvm.ErrGuest) || !strings.Contains(err.Error(), "a task of the workload failed: The gate is open") {
		t.Fatalf("a task that fails: %v", err)
	}
	gate := "ls: cannot access '" + g.Root + "/etc/gate': No such file or directory"
	if diff := cmp.Diff([]string{
		"checks", "begin package-update-upgrade-install of cloud-init", "ok package-update-upgrade-install of cloud-init",
		"provisioning", "note echo two >> /etc/log", "begin The gate is open", "FAIL The gate is open", "log " + gate,
	}, told); diff != "" {
		t.Errorf("what the user sees (-want +got):\n%s", diff)
	}

	write("ls /etc") // its author mends the workload
	if err := resume(); err != nil {
		t.Fatal(err)
	}
	if log, err := os.ReadFile(filepath.Join(g.Root, "etc/log")); err != nil || string(log) != "one\ntwo\nthree\n" {
		t.Errorf("the commands left %q, %v", log, err)
	}
	if began := time.Now(); resume() != nil || time.Since(began) > time.Minute || len(told) != 1 {
		t.Errorf("once more, where nothing is left to do: %q", told)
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
