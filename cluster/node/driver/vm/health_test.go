package vm

import (
	"log/slog"
	"os"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/vmtest"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/shim"
	"github.com/ciaocloud/ciao/internal/require"
)

// halted is a machine whose QEMU reports a run state. Only KVM can really cause internal-error.
func halted(t *testing.T, state qemu.Status) (*Driver, carrier, *vmtest.FakeQEMU, *qemu.Monitor) {
	d := &Driver{Carriers: shim.Carriers{Instances: t.TempDir(), TimeScale: 10, Logger: slog.New(slog.DiscardHandler)}}
	c, fake := d.carrier("id"), &vmtest.FakeQEMU{State: string(state)}
	require.NoError(t, os.MkdirAll(c.Directory, 0o700))
	monitor, err := qemu.Dial(t.Context(), fake.Listen(t))
	require.NoError(t, err)
	t.Cleanup(func() { monitor.Close() })
	return d, c, fake, monitor
}

func TestCrashedGuestIsEnded(t *testing.T) {
	for state, words := range map[qemu.Status]string{qemu.InternalError: "internal error", qemu.Panicked: "panicked", qemu.PreStart: "start was interrupted"} {
		d, c, fake, monitor := halted(t, state)
		d.follow(t.Context(), c, monitor)
		fake.Await(t, "quit")
		for name, content := range map[string]string{machineFile: "{}", "processes": "", "exit": "000"} {
			require.NoError(t, os.WriteFile(c.File(name), []byte(content), 0o600))
		}
		status, err := d.status(c)
		require.NoError(t, err)
		if status.Condition != driver.Ended || *status.ExitCode == 0 || !strings.Contains(status.Reason, words) ||
			status.Interrupted != (state != qemu.Panicked) {
			t.Errorf("after %s: %+v", state, status)
		}
	}
}

func TestLastingIOErrorIsReported(t *testing.T) {
	d, c, fake, monitor := halted(t, qemu.IOError)
	for _, again := range []bool{false, true} {
		continued, err := d.ask(t.Context(), c, monitor, again)
		require.NoError(t, err)
		fake.Await(t, "cont")
		if _, reported := d.problems.Load(c.ID); !continued || reported != again {
			t.Errorf("again %t: continued %t, reported %t", again, continued, reported)
		}
	}
}

func TestMemoryAllowanceGrows(t *testing.T) {
	allowance := func(memory int64, vcpus cluster.CPU) int64 {
		return limits(qemu.Accelerator{Kind: qemu.KVM}, description{MemoryMiB: memory, VCPUs: vcpus * cluster.VCPU}).MemoryMiB - memory
	}
	small := allowance(128, 1)
	if more := allowance(64<<10, 1) - small; more < 3*(64<<10)/512 {
		t.Errorf("64 GiB get %d MiB more, too little for three tables of 1/512", more)
	}
	if allowance(128, 64) <= small {
		t.Error("64 vCPUs get no more than one")
	}
}
