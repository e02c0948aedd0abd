package bench

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"testing"
	"time"

	engine "github.com/docker/docker/api/types/container"
	"github.com/docker/docker/pkg/stdcopy"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/require"
)

// crashing prints the machine's clock when it begins and when it ends.
var crashing = []string{"sh", "-c", "cat /proc/uptime; sleep 2; cat /proc/uptime; exit 1"}

// BenchmarkRestart is the time from a container's crash until its program runs again, beside the
// restart policy of the bare engine.
func BenchmarkRestart(b *testing.B) {
	ctx := b.Context()
	m, operator := newCluster(b)
	ours, bare := starter{b, m.tenant(ctx, operator, recipe.Name), "crashing"}, newBare(b)
	workload := recipe
	workload.Name, workload.Command, workload.OnExit = ours.workload, crashing, cluster.RestartAlways
	_, err := operator.CreateWorkload(ctx, workload)
	require.NoError(b, err)
	var took medians
	for b.Loop() {
		made, err := ours.tenant.CreateInstances(ctx, api.CreateInstances{Workload: ours.workload, Count: 1})
		require.NoError(b, err)
		took.add("back-s", downtime(b, func(to io.Writer) error { return ours.tenant.Logs(ctx, made[0].ID, client.Logs{Tail: -1}, to) }))
		ours.remove(ctx, made)
		took.add("bare-s", bare.restart(ctx))
	}
	took.report(b)
}

func (e bare) restart(ctx context.Context) float64 {
	made, err := e.engine.ContainerCreate(ctx, &engine.Config{Image: recipe.Image, Cmd: crashing},
		&engine.HostConfig{RestartPolicy: engine.RestartPolicy{Name: engine.RestartPolicyAlways}}, nil, nil, "")
	require.NoError(e, err)
	defer func() { require.NoError(e, e.engine.ContainerRemove(ctx, made.ID, engine.RemoveOptions{Force: true})) }()
	require.NoError(e, e.engine.ContainerStart(ctx, made.ID, engine.StartOptions{}))
	return downtime(e.B, func(to io.Writer) error {
		logs, err := e.engine.ContainerLogs(ctx, made.ID, engine.LogsOptions{ShowStdout: true})
		if err != nil {
			return err
		}
		defer logs.Close()
		_, err = stdcopy.StdCopy(to, io.Discard, logs)
		return err
	})
}

// downtime reads the log of [crashing] until it has the first end and the second beginning. It
// looks seldom, because that competes with the restart.
func downtime(b *testing.B, logs func(io.Writer) error) float64 {
	for deadline := time.Now().Add(commandLimit); ; {
		time.Sleep(4 * time.Second)
		var said bytes.Buffer
		var ended, back, other float64
		err := logs(&said)
		if err == nil {
			_, err = fmt.Fscan(&said, &other, &other, &ended, &other, &back)
		}
		if err == nil {
			return back - ended
		}
		if time.Now().After(deadline) {
			b.Fatalf("the container did not come back: %v", err)
		}
	}
}
