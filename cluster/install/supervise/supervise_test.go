package supervise

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/internal/require"
)

// world is a supervisor's process, run in this one, and a caller of it.
type world struct {
	t      *testing.T
	config Config
	caller Supervisor
	crash  func() // ends the supervisor as a kill would: the daemons run on
}

func newWorld(t *testing.T) *world {
	t.Helper()
	directory, err := os.MkdirTemp("", "sv") // short, for the socket's path
	require.NoError(t, err)
	w := &world{t: t, config: Config{Cluster: fmt.Sprintf("test-%d-%d", os.Getpid(), time.Now().UnixNano()), Directory: directory, Program: runningProgram}}
	require.NoError(t, os.Mkdir(filepath.Join(directory, "log"), 0o755))
	t.Cleanup(func() {
		if err := endMarked(context.Background(), w.config.Cluster, time.Second); err != nil {
			t.Error(err)
		}
		os.RemoveAll(directory)
	})
	w.caller = &builtin{w.config}
	w.serve()
	return w
}

func (w *world) serve() {
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- Serve(ctx, w.config, slog.New(slog.DiscardHandler)) }()
	w.crash = func() {
		stop()
		if err := <-ended; err != nil {
			w.t.Error(err)
		}
	}
	w.t.Cleanup(stop)
	w.eventually("the supervisor answers", func() error {
		_, err := w.caller.(*builtin).call(w.t.Context(), request{Status: true})
		return err
	})
}

func (w *world) apply(daemons ...Daemon) {
	w.t.Helper()
	require.NoError(w.t, w.caller.Apply(w.t.Context(), daemons))
}

func (w *world) status(name string) Status {
	w.t.Helper()
	all, err := w.caller.Status(w.t.Context())
	require.NoError(w.t, err)
	for _, s := range all {
		if s.Name == name {
			return s
		}
	}
	return Status{}
}

func (w *world) eventually(what string, holds func() error) {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), 20*time.Second)
	defer cancel()
	for {
		err := holds()
		if err == nil {
			return
		}
		select {
		case <-ctx.Done():
			w.t.Fatalf("%s: %v", what, err)
		case <-time.After(10 * time.Millisecond):
		}
	}
}

func sleeper(name string) Daemon {
	return Daemon{Name: name, Command: []string{"/bin/sleep", "1000"}}
}

func TestKilledDaemonIsStartedAgain(t *testing.T) {
	w := newWorld(t)
	w.apply(sleeper("a"))
	first := w.status("a")
	if !first.Running {
		t.Fatalf("status = %+v", first)
	}
	require.NoError(t, syscall.Kill(first.PID, syscall.SIGKILL))
	w.eventually("it runs again", func() error {
		if now := w.status("a"); !now.Running || now.PID == first.PID || now.Restarts != 1 {
			return fmt.Errorf("status = %+v", now)
		}
		return nil
	})
}

func TestApplyLeavesTheUnchangedAlone(t *testing.T) {
	w := newWorld(t)
	w.apply(sleeper("a"), sleeper("b"), sleeper("c"))
	a, b := w.status("a").PID, w.status("b").PID
	changed := sleeper("b")
	changed.Identity = "new program"
	w.apply(sleeper("a"), changed)
	if got := w.status("a").PID; got != a {
		t.Errorf("a was restarted: %d, before %d", got, a)
	}
	if got := w.status("b").PID; got == b || got == 0 {
		t.Errorf("b was not restarted: %d, before %d", got, b)
	}
	if got := w.status("c"); got.Running || len(marked(w.config.Cluster)) != 2 {
		t.Errorf("c still runs: %+v, %v", got, marked(w.config.Cluster))
	}
}

func TestStoppedDaemonStaysStopped(t *testing.T) {
	w := newWorld(t)
	w.apply(sleeper("a"), sleeper("b"))
	other := w.status("b").PID
	set := func(running bool) {
		t.Helper()
		require.NoError(t, w.caller.SetRunning(t.Context(), "a", running))
		if a, b := w.status("a"), w.status("b"); a.Running != running || (a.Problem == "") != running || b.PID != other {
			t.Fatalf("want a running: %t, and b undisturbed: %+v, %+v", running, a, b)
		}
	}
	set(false)
	if left := marked(w.config.Cluster); len(left) != 1 {
		t.Errorf("want only b: %v", left)
	}
	w.crash()
	w.serve()
	if a := w.status("a"); a.Running {
		t.Errorf("the next supervisor started it: %+v", a)
	}
	set(true)
	if err := w.caller.SetRunning(t.Context(), "c", false); !errors.Is(err, ErrUnknown) {
		t.Errorf("stopping an unknown daemon: %v", err)
	}
}

func TestNextSupervisorTakesOver(t *testing.T) {
	w := newWorld(t)
	w.apply(sleeper("a"))
	before := w.status("a").PID
	w.crash()
	if alone := w.status("a"); !alone.Running || alone.PID != before || alone.Problem == "" {
		t.Errorf("without a supervisor, status = %+v", alone)
	}
	w.serve()
	w.eventually("it is taken over", func() error {
		if now := w.status("a"); now.PID != before || now.Problem != "" {
			return fmt.Errorf("status = %+v", now)
		}
		return nil
	})
	require.NoError(t, syscall.Kill(before, syscall.SIGKILL))
	w.eventually("it is kept running as before", func() error {
		if now := w.status("a"); !now.Running || now.PID == before {
			return fmt.Errorf("status = %+v", now)
		}
		return nil
	})
}

// A supervisor that agreed to leave still answers for a moment.
func TestLeavingSupervisorIsNotTakenForItsSuccessor(t *testing.T) {
	w := newWorld(t)
	w.crash()
	listener, err := net.Listen("unix", w.config.socket())
	require.NoError(t, err)
	defer listener.Close()
	config := w.config
	config.Program, config.Arguments = "/bin/sleep", []string{"1000"} // the test starts the successor itself
	applied := make(chan error, 1)
	go func() { applied <- (&builtin{config}).Apply(t.Context(), []Daemon{sleeper("a")}) }()
	for range 4 { // the first two ask for its program, and tell it to leave
		connection, err := listener.Accept()
		require.NoError(t, err)
		var in request
		require.NoError(t, errors.Join(json.NewDecoder(connection).Decode(&in), json.NewEncoder(connection).Encode(answer{Program: "older"}), connection.Close()))
		if in.Apply != nil {
			t.Fatal("the one that leaves is given the daemons")
		}
	}
	require.NoError(t, listener.Close())
	w.eventually("the successor is started", func() error {
		_, err := os.Stat(config.LogFile("supervisor"))
		return err
	})
	w.serve()
	require.NoError(t, <-applied)
	if status := w.status("a"); !status.Running {
		t.Errorf("the daemon is %+v", status)
	}
}

func TestRemoveEndsForgottenProcesses(t *testing.T) {
	w := newWorld(t)
	w.apply(Daemon{Name: "parent", Command: []string{"/bin/sh", "-c", "setsid sleep 1000 & setsid sleep 1000 & wait"}})
	w.eventually("the children are there", func() error {
		if n := len(marked(w.config.Cluster)); n != 3 {
			return fmt.Errorf("%d processes", n)
		}
		return nil
	})
	w.crash()
	if err := os.RemoveAll(w.config.Directory); err != nil { // every memory of them
		t.Fatal(err)
	}
	require.NoError(t, w.caller.Remove(t.Context()))
	if left := marked(w.config.Cluster); len(left) != 0 {
		t.Errorf("still there: %v", left)
	}
}

// TestOtherClustersAreLeftAlone checks that a cluster in a container, whose processes this machine
// sees with the same mark, is left alone.
func TestOtherClustersAreLeftAlone(t *testing.T) {
	require.Root(t)
	cluster := fmt.Sprintf("test-%d", time.Now().UnixNano())
	machine := exec.Command("/bin/sh", "-c", Mark+"="+cluster+" sleep 1000 & wait")
	machine.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID, Pdeathsig: syscall.SIGKILL}
	daemon := exec.Command("/bin/sh", "-c", "unshare --pid --fork sleep 1000 & wait")
	daemon.Env = append(os.Environ(), Mark+"="+cluster)
	for _, command := range []*exec.Cmd{machine, daemon} {
		require.NoError(t, command.Start())
		defer func() { _ = command.Wait() }() // it is killed
	}
	defer func() {
		if err := errors.Join(machine.Process.Kill(), endMarked(context.Background(), cluster, time.Second)); err != nil {
			t.Error(err)
		}
	}()
	// A child has its parent's name until it has executed its own program.
	(&world{t: t}).eventually("the cluster's processes are found, and no others", func() error {
		var names []string
		for _, p := range marked(cluster) {
			name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", p.PID))
			names = append(names, strings.TrimSpace(string(name)))
		}
		slices.Sort(names)
		if want := []string{"sh", "sleep", "unshare"}; !slices.Equal(names, want) {
			return fmt.Errorf("they are %q, want %q", names, want)
		}
		return nil
	})
}

func TestBrokenDaemonIsRetriedAndExplained(t *testing.T) {
	w := newWorld(t)
	flag := filepath.Join(w.config.Directory, "mended")
	w.apply(Daemon{Name: "a", Command: []string{"/bin/sh", "-c", "test -e " + flag + " || exit 3; exec sleep 1000"}})
	w.eventually("the reason is known", func() error {
		if now := w.status("a"); now.Running || !strings.Contains(now.Problem, "exit status 3") {
			return fmt.Errorf("status = %+v", now)
		}
		return nil
	})
	require.NoError(t, os.WriteFile(flag, nil, 0o600))
	w.eventually("it runs", func() error {
		if now := w.status("a"); !now.Running || now.Problem != "" {
			return errors.New("not yet")
		}
		return nil
	})
}

func TestUnitText(t *testing.T) {
	s := &systemd{config: Config{Cluster: "lab", Directory: "/my $cluster"}}
	text, err := s.text(Daemon{
		Name: "launcher", Summary: "a node", Command: []string{"/opt/my ciao", "50%", `$HOME`}, After: []string{"scheduler"}, Children: true, Identity: "abc",
	})
	require.NoError(t, err)
	for _, want := range []string{
		`ExecStart=/usr/bin/nice -n 0 "/opt/my ciao" "50%%" "$$HOME"`, "After=ciao-lab-scheduler.service", "KillMode=process", "Restart=always", Mark + "=lab\n",
		"ConditionPathExists=/opt/my ciao\n", `RequiresMountsFor="/my $cluster"`, "After=docker.service", "\nWants=docker.service\n", "WantedBy=multi-user.target",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("unit lacks %q:\n%s", want, text)
		}
	}
}

func TestConfinedUnitWritesOnlyWhereItMust(t *testing.T) {
	for writes, want := range map[string]string{
		"":          "CAP_DAC_READ_SEARCH\nNoNewPrivileges",
		"/my state": "CAP_DAC_READ_SEARCH CAP_CHOWN\nReadWritePaths=\"/my state\"\nNoNewPrivileges",
	} {
		text, err := (&systemd{}).text(Daemon{Name: "member", Command: []string{"/bin/ciao"}, Confined: true, Writes: writes})
		if err != nil || !strings.Contains(text, want) {
			t.Errorf("unit lacks %q: %v\n%s", want, err, text)
		}
	}
}

func TestConfinedUnitGetsItsRuntimeDirectory(t *testing.T) {
	text, err := (&systemd{}).text(Daemon{Name: "web", Command: []string{"/bin/ciao"}, Confined: true, Runtime: "ciao/a/ingress/web"})
	if err != nil || !strings.Contains(text, "\nRuntimeDirectory=%N ciao/a/ingress/web\n") {
		t.Errorf("%v\n%s", err, text)
	}
}

func TestStatusOfUnit(t *testing.T) {
	now := time.Date(2026, 5, 4, 12, 0, 0, 0, time.UTC)
	got := statusOf("launcher", map[string]string{
		"ActiveState": "active", "MainPID": "77", "NRestarts": "2", "ActiveEnterTimestampMonotonic": "10000000",
	}, now, time.Minute)
	if want := (Status{Name: "launcher", Running: true, PID: 77, Restarts: 2, Since: now.Add(-50 * time.Second)}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

// TestUnitsOfOtherClusters: ciao-singlevm-launcher.service begins like ciao-launcher.service.
func TestUnitsOfOtherClusters(t *testing.T) {
	s := &systemd{config: Config{Cluster: "cloud", Prefix: "ciao-", Directory: "/var/lib/ciao"}}
	for cluster, ours := range map[string]bool{"cloud": true, "cloud2": false, "singlevm": false} {
		text, err := (&systemd{config: Config{Cluster: cluster, Directory: "/var/lib/ciao"}}).text(sleeper("launcher"))
		require.NoError(t, err)
		file := filepath.Join(t.TempDir(), s.unit("launcher"))
		require.NoError(t, os.WriteFile(file, []byte(text), 0o644))
		if got := marksCluster(file, "cloud"); got != ours {
			t.Errorf("a unit of the cluster %s is taken for ours: %t", cluster, got)
		}
	}
}

// TestSystemdAfterAnInterruption: units that were written, and of which systemd never heard, are
// enabled by the next attempt. A script that notes its arguments plays systemctl.
func TestSystemdAfterAnInterruption(t *testing.T) {
	script := filepath.Join(t.TempDir(), "systemctl")
	require.NoError(t, os.WriteFile(script, []byte("#!/bin/sh\necho \"$*\" >>\"$CALLS\"\n[ \"$1\" != \"$CUT\" ]\n"), 0o755))
	t.Setenv("PATH", filepath.Dir(script))
	s := &systemd{Config{Cluster: "cut", Directory: t.TempDir()}, t.TempDir()}
	for _, step := range []struct{ cut, want string }{
		{"enable", "enable "}, {"restart", "enable restart "}, {"", "enable restart "}, {"", "start "},
	} {
		calls := filepath.Join(t.TempDir(), "calls")
		t.Setenv("CALLS", calls)
		t.Setenv("CUT", step.cut)
		err := s.Apply(t.Context(), []Daemon{{Name: "one", Command: []string{"/bin/true"}}})
		noted, _ := os.ReadFile(calls)
		if (err != nil) != (step.cut != "") || strings.ReplaceAll(string(noted), "ciao-cut-one.service\n", "") != step.want {
			t.Errorf("%+v: %v after\n%s", step, err, noted)
		}
	}
}

// TestNewProgramNeedsNoReload: systemd takes seconds to read its units again in an emulated guest.
func TestNewProgramNeedsNoReload(t *testing.T) {
	s := &systemd{Config{Cluster: "lab", Directory: t.TempDir()}, t.TempDir()}
	for i, step := range []struct {
		identity string
		finished bool
		want     [3]int // changed, outdated, unchanged
	}{{"old", true, [3]int{1, 0, 0}}, {"old", true, [3]int{0, 0, 1}}, {"new", false, [3]int{0, 1, 0}}, {"new", true, [3]int{1, 0, 0}}} {
		changed, outdated, unchanged, err := s.write([]Daemon{{Name: "hub", Command: []string{"/bin/hub"}, Identity: step.identity}})
		if got := [3]int{len(changed), len(outdated), len(unchanged)}; err != nil || got != step.want {
			t.Errorf("step %d: %v, %v; want %v", i, got, err, step.want)
		}
		if step.finished {
			os.Remove(s.config.file(applying))
		}
	}
}
