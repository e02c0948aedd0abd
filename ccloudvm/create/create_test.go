package create

//test:race release
//test:tier push

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestCreateRefuses(t *testing.T) {
	missing := filepath.Join(t.TempDir(), "missing")
	tests := []struct {
		name  string
		req   state.CreateRequest
		class error
		want  string
	}{
		{"unknown workload", state.CreateRequest{Workload: "nothin"}, ccloudvm.ErrNotFound, "did you mean nothing?"},
		{"broken cloud-config, with its place", state.CreateRequest{Workload: "broken"}, ccloudvm.ErrInvalid, "embedded:broken:7:4: runcmd: must be a list of commands"},
		{"memory beyond the host", state.CreateRequest{Workload: "huge"}, ccloudvm.ErrHost, "use a smaller --mem"},
		{"impossible size", state.CreateRequest{Workload: "nothing", Overrides: state.Overrides{CPUs: 4096}}, ccloudvm.ErrInvalid, "--cpus: vm.cpus: must be from 1 to 255"},
		{"bad name", state.CreateRequest{Workload: "nothing", Name: "a_b"}, ccloudvm.ErrInvalid, "is not a valid instance name"},
		{"mount that is not there", state.CreateRequest{Workload: "nothing", Overrides: state.Overrides{Mounts: []ccloudvm.Mount{{Tag: "x", Path: missing}}}}, ccloudvm.ErrInvalid, "cannot share " + missing},
		{"drive that is not there", state.CreateRequest{Workload: "nothing", Overrides: state.Overrides{Drives: []ccloudvm.Drive{{Path: missing, Format: "raw"}}}}, ccloudvm.ErrInvalid, "cannot attach the drive"},
		{"drive format", state.CreateRequest{Workload: "nothing", Overrides: state.Overrides{Drives: []ccloudvm.Drive{{Path: "/dev/null", Format: "iso"}}}}, ccloudvm.ErrInvalid, "use raw or qcow2"},
		{"drive option", state.CreateRequest{Workload: "nothing", Overrides: state.Overrides{Drives: []ccloudvm.Drive{{Path: "/dev/null", Format: "raw", Options: "snapshot=on"}}}}, ccloudvm.ErrInvalid, "snapshot is not supported"},
		{"address of somebody else", state.CreateRequest{Workload: "nothing", Overrides: state.Overrides{HostIP: "192.0.2.1"}}, ccloudvm.ErrHost, "--hostip"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			m := testManager(t)
			_, err := Instance(t.Context(), m, tt.req, nil)
			if !errors.Is(err, tt.class) || !strings.Contains(fmt.Sprint(err), tt.want) {
				t.Errorf("create = %v; want class %v and %q", err, tt.class, tt.want)
			}
			names, _ := m.Layout.Names()
			if len(names) > 0 {
				t.Errorf("instances %v are half-made", names)
			}
		})
	}
}

func TestNoQEMU(t *testing.T) {
	m := newManager(t.TempDir())
	t.Setenv("PATH", t.TempDir())
	_, err := Instance(t.Context(), m, state.CreateRequest{Workload: "nothing"}, nil)
	if !errors.Is(err, ccloudvm.ErrHost) || !strings.Contains(err.Error(), "run `ccloudvm setup`") {
		t.Errorf("create without QEMU = %v", err)
	}
}

func TestFullDisk(t *testing.T) {
	require.Root(t)
	m := testManager(t)
	if err := syscall.Mount("tmpfs", m.Layout.State, "tmpfs", 0, "size=4m"); err != nil {
		t.Skip("no file system can be mounted here: " + err.Error())
	}
	t.Cleanup(func() { syscall.Unmount(m.Layout.State, syscall.MNT_DETACH) })
	_, err := Instance(t.Context(), m, state.CreateRequest{Workload: "nothing"}, nil)
	if !errors.Is(err, ccloudvm.ErrHost) || !strings.Contains(err.Error(), "free some space") {
		t.Errorf("create on a full disk = %v", err)
	}
}

// TestGuestThatNeverAnswers also shows that a failed create undoes itself.
func TestGuestThatNeverAnswers(t *testing.T) {
	m := testManager(t)
	ctx, cancel := context.WithCancelCause(t.Context())
	created := make(chan error, 1)
	go func() {
		_, err := Instance(ctx, m, state.CreateRequest{Workload: "nothing", Accelerator: "tcg"}, nil)
		created <- err
	}()
	qemuPID, supervisorPID := running(t, m, "nothing")
	cancel(context.DeadlineExceeded) // what --timeout does
	err := <-created
	if !errors.Is(err, ccloudvm.ErrTimeout) || !strings.Contains(err.Error(), "--timeout") {
		t.Errorf("create = %v", err)
	}
	nothingLeft(t, m, "nothing", qemuPID, supervisorPID)
}

func TestKeepTheWreck(t *testing.T) {
	m := testManager(t)
	created := make(chan error, 1)
	ctx, cancel := context.WithCancelCause(t.Context())
	go func() {
		_, err := Instance(ctx, m, state.CreateRequest{Workload: "nothing", Accelerator: "tcg", Keep: true}, nil)
		created <- err
	}()
	qemuPID, supervisorPID := running(t, m, "nothing")
	if _, err := m.Stop(t.Context(), "nothing", time.Second); !errors.Is(err, ccloudvm.ErrState) || !strings.Contains(err.Error(), "ccloudvm create (process") {
		t.Errorf("stop in the middle of create = %v", err)
	}
	if i, err := m.Get(t.Context(), "nothing"); err != nil || i.State != ccloudvm.StateCreating {
		t.Errorf("in the middle of create: %s, %v", i.State, err)
	}
	cancel(errors.New("enough"))
	if err := <-created; err == nil || !strings.Contains(err.Error(), "enough") || !strings.Contains(err.Error(), "ccloudvm delete nothing") {
		t.Errorf("create = %v", err)
	}
	if i, err := m.Get(t.Context(), "nothing"); err != nil || i.State != ccloudvm.StateFailed || i.Reason != "enough" {
		t.Errorf("the kept instance is %s (%s), %v", i.State, i.Reason, err)
	}
	require.NoError(t, m.Delete(t.Context(), "nothing"))
	nothingLeft(t, m, "nothing", qemuPID, supervisorPID)
}

// TestKilled kills each process of an instance under creation.
func TestKilled(t *testing.T) {
	t.Run("QEMU", func(t *testing.T) {
		m := testManager(t)
		err := createAnd(t, m, func(qemuPID, _ int) { syscall.Kill(qemuPID, syscall.SIGKILL) })
		if !errors.Is(err, ccloudvm.ErrGuest) {
			t.Errorf("create = %v", err)
		}
	})
	t.Run("supervisor", func(t *testing.T) {
		m := testManager(t)
		err := createAnd(t, m, func(_, supervisorPID int) { syscall.Kill(supervisorPID, syscall.SIGKILL) })
		if !errors.Is(err, ccloudvm.ErrGuest) || !strings.Contains(err.Error(), "supervisor") {
			t.Errorf("create = %v", err)
		}
	})
	t.Run("command", func(t *testing.T) {
		m := testManager(t)
		create := self(createVariable, m.Layout.State+" nothing")
		require.NoError(t, create.Start())
		qemuPID, supervisorPID := running(t, m, "nothing")
		create.Process.Kill()
		create.Wait()
		if i, err := m.Get(t.Context(), "nothing"); err != nil || i.State != ccloudvm.StateFailed || !strings.Contains(i.Reason, "interrupted") {
			t.Errorf("the orphan is %s (%s), %v", i.State, i.Reason, err)
		}
		require.NoError(t, m.Delete(t.Context(), "nothing"))
		nothingLeft(t, m, "nothing", qemuPID, supervisorPID)
	})
}

// createAnd runs a create that cannot succeed, does something once QEMU runs, and checks that
// nothing is left.
func createAnd(t *testing.T, m *instance.Manager, act func(qemuPID, supervisorPID int)) error {
	t.Helper()
	created := make(chan error, 1)
	go func() {
		_, err := Instance(t.Context(), m, state.CreateRequest{Workload: "nothing", Accelerator: "tcg"}, nil)
		created <- err
	}()
	qemuPID, supervisorPID := running(t, m, "nothing")
	act(qemuPID, supervisorPID)
	err := <-created
	nothingLeft(t, m, "nothing", qemuPID, supervisorPID)
	return err
}

func TestDiskIsAsLargeAsItsImage(t *testing.T) {
	m := testManager(t)
	base := filepath.Join(m.Layout.State, "empty.qcow2") // which vmtest.EmptyDisks returns
	require.NoError(t, exec.Command("qemu-img", "create", "-f", "qcow2", base, "7500M").Run())
	var said string
	request := state.CreateRequest{Workload: "nothing", Overrides: state.Overrides{DiskGiB: 5}}
	c, err := newCreation(t.Context(), m, request, func(e instance.Event) { said += e.Text })
	require.NoError(t, err)
	require.NoError(t, c.reserve(t.Context()))
	defer c.draft.Close()
	require.NoError(t, c.image(t.Context()))
	if got := c.record.Spec.VM.DiskGiB; got != 8 || !strings.Contains(said, "8 GiB, not 5") {
		t.Errorf("the disk has %d GiB, and the user saw %q", got, said)
	}
}
