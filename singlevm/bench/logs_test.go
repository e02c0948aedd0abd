package bench

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/singlevm"
	"github.com/ciaocloud/ciao/singlevm/e2e/machinetest"
)

// BenchmarkSlowLogReader runs `ciao logs --all --follow` with an output that nobody reads. It
// compares how fast that tenant's containers print, and how fast another tenant starts a container
// and reads a log, with the same before. The controller's growth is that during 160 MB of output.
func BenchmarkSlowLogReader(b *testing.B) {
	ctx := b.Context()
	m, operator := newCluster(b)
	other := m.tenant(ctx, operator, recipe.Name)
	made, err := operator.CreateTenant(ctx, api.CreateTenant{Name: "noisy"})
	require.NoError(b, err)
	noisy := operator.ForTenant(made.ID)
	printers, err := noisy.CreateInstances(ctx, api.CreateInstances{Workload: recipe.Name, Count: 4})
	require.NoError(b, err)
	_, err = noisy.Wait(ctx, printers, client.Active, nil)
	require.NoError(b, err)

	var took medians
	timed := func(name string, do func() error) {
		begun := time.Now()
		require.NoError(b, do())
		took.add(name, time.Since(begun).Seconds())
	}
	flood := func() error { // 8 MB each
		return each(len(printers), 1, func(n int) error {
			script := []string{"sh", "-c", `yes "$0" | head -c 8000000 >/proc/1/fd/1`, strings.Repeat("x", 999)}
			code, err := noisy.Exec(ctx, printers[n].ID, client.Execution{Command: script, Output: os.Stderr, Errors: os.Stderr})
			if code != 0 {
				err = fmt.Errorf("printing has failed with code %d", code)
			}
			return err
		})
	}
	measure := func(phase string) {
		before := m.controllerMiB()
		for range 5 {
			timed(phase+"-print-s", flood)
			took.add(phase+"-start-s", starter{b, other, recipe.Name}.start(ctx, 1)["active-s"])
			timed(phase+"-log-s", func() error { return other.Logs(ctx, "keeper", client.Logs{Tail: -1}, io.Discard) })
		}
		took.add(phase+"-growth-MiB", m.controllerMiB()-before)
	}
	for b.Loop() {
		measure("alone")
		users := filepath.Join(singlevm.DefaultDirectory, "users")
		reader := exec.CommandContext(ctx, m.program("ciao"), "logs", "--all", "--follow", "--tail", "1", "--tenant", "noisy",
			"--controller", operator.Address(), "--cert", filepath.Join(users, "admin.pem"), "--ca-cert", filepath.Join(users, "ca.pem"))
		out, err := reader.StdoutPipe()
		require.NoError(b, errors.Join(err, reader.Start()))
		_, err = out.Read(make([]byte, 1))
		require.NoError(b, errors.Join(err, flood(), flood(), flood())) // which fills all buffers
		measure("stalled")
		require.NoError(b, reader.Process.Kill())
		if _ = reader.Wait(); reader.ProcessState.Exited() {
			b.Fatal("the reader has ended early")
		}
	}
	for _, what := range []string{"print", "start", "log"} {
		took.add(what+"-x", took.of("stalled-"+what+"-s")/took.of("alone-"+what+"-s"))
	}
	took.report(b)
}

func (m *machine) controllerMiB() float64 {
	controller := machinetest.Find(m, machinetest.Words("ciao", "run", "controller"))[0]
	u, err := readUsage(fmt.Sprint("/proc/", controller.PID))
	require.NoError(m, err)
	return mebibytes(u.anonymous)
}
