package bench

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/internal/wait"
)

// unfit is a workload that no node has the label for. Its instances wait for one, and fail after 30
// s.
var unfit = api.CreateWorkload{
	Name: "unfit", Visibility: cluster.Public, Kind: cluster.KindContainer, Image: recipe.Image,
	Requirements: api.Requirements{VCPUs: 0.1, MemoryMiB: 16, Labels: map[string]string{"gpu": "yes"}},
}

// oversized is a workload that is larger than any node. Its instances fail at once.
var oversized = api.CreateWorkload{
	Name: "oversized", Visibility: cluster.Public, Kind: cluster.KindContainer, Image: recipe.Image,
	Requirements: api.Requirements{VCPUs: 0.1, MemoryMiB: 1 << 22},
}

// A load keeps the cluster busy as one tenant, within the default limits. It calls begun when it is
// at full strength, and returns when ctx ends, or when the cluster continues it by itself.
type load func(ctx context.Context, c *client.Client, begun func()) error

// BenchmarkFairness times a tenant's start of a container, its job, and the scaling of its service
// from 1 to 2, first in the idle cluster and then while another tenant runs a load. Each x-of-idle
// is the median under that load divided by the median just before it. The load's client runs on
// the same machine.
func BenchmarkFairness(b *testing.B) {
	_, operator := newCluster(b)
	quiet := newQuietTenant(b, operator)
	for _, l := range []struct {
		name string
		load
	}{{"jobs", manyJobs}, {"pending", manyPending}, {"scaling", muchScaling}, {"starts", manyStarts}, {"requests", manyRequests}} {
		b.Run(l.name, func(b *testing.B) { benchmarkBeside(b, operator, quiet, l.name, l.load) })
	}
}

func benchmarkBeside(b *testing.B, operator, quiet *client.Client, name string, l load) {
	const idleRounds = 5
	var idle, took medians
	for range idleRounds {
		timeOperations(b, quiet, &idle)
	}
	tenant, err := operator.CreateTenant(b.Context(), api.CreateTenant{Name: name})
	require.NoError(b, err)
	busy := operator.ForTenant(tenant.ID)
	ctx, cancel := context.WithCancel(b.Context())
	defer cancel()
	begun, ended := make(chan struct{}), make(chan error, 1)
	go func() { ended <- l(ctx, busy, func() { close(begun) }) }()
	select {
	case <-begun:
	case err := <-ended:
		require.NoError(b, err)
		ended <- nil
	}
	for b.Loop() {
		timeOperations(b, quiet, &took)
	}
	cncis, err := busy.CNCIs(ctx)
	require.NoError(b, err)
	cancel()
	if err := <-ended; err != nil && !errors.Is(err, context.Canceled) {
		b.Fatal(err)
	}
	require.NoError(b, removeTenant(b.Context(), operator, tenant.ID))
	for _, operation := range []string{"start", "job", "scale"} {
		took.add(operation+"-idle-s", idle.of(operation+"-s"))
		took.add(operation+"-x-of-idle", took.of(operation+"-s")/idle.of(operation+"-s"))
	}
	took.add("cncis", float64(len(cncis)))
	took.report(b)
}

// newQuietTenant creates a tenant with a job and a service.
func newQuietTenant(b *testing.B, operator *client.Client) *client.Client {
	ctx, brief := b.Context(), recipe
	brief.Name, brief.Command = "brief", []string{"true"}
	for _, workload := range []api.CreateWorkload{brief, unfit, oversized} {
		_, err := operator.CreateWorkload(ctx, workload)
		require.NoError(b, err)
	}
	tenant, err := operator.CreateTenant(ctx, api.CreateTenant{Name: "quiet"})
	require.NoError(b, err)
	c := operator.ForTenant(tenant.ID)
	_, err = c.PutJob(ctx, "task", api.PutJob{Workload: brief.Name, JobSpec: cluster.JobSpec{Keep: cluster.MaxKeep}})
	require.NoError(b, err)
	_, err = c.PutService(ctx, "web", api.PutService{Workload: recipe.Name})
	require.NoError(b, err)
	require.NoError(b, scale(ctx, c, 1))
	return c
}

// timeOperations adds one round of the quiet tenant's operations to took.
func timeOperations(b *testing.B, c *client.Client, took *medians) {
	ctx, cancel := context.WithTimeout(b.Context(), commandLimit)
	defer cancel()
	var made []api.Instance
	timed := func(name string, operation func() error) {
		begun := time.Now()
		require.NoError(b, operation())
		took.add(name+"-s", time.Since(begun).Seconds())
	}
	timed("start", func() (err error) {
		if made, err = c.CreateInstances(ctx, api.CreateInstances{Workload: recipe.Name}); err == nil {
			_, err = c.Wait(ctx, made, client.Active, nil)
		}
		return err
	})
	starter{b, c, recipe.Name}.remove(ctx, made)
	timed("job", func() error {
		job, err := c.StartJob(ctx, "task")
		if err != nil {
			return err
		}
		_, run, err := c.WaitRun(ctx, job)
		if err == nil && run.State != cluster.RunSucceeded {
			err = fmt.Errorf("the run is %s: %s", run.State, run.Reason)
		}
		return err
	})
	timed("scale", func() error { return scale(ctx, c, 2) })
	require.NoError(b, scale(ctx, c, 1))
}

func scale(ctx context.Context, c *client.Client, count int) error {
	s, err := c.ScaleService(ctx, "web", api.ScaleService{Count: count})
	if err == nil {
		_, err = c.WaitServices(ctx, []client.ServiceGoal{{Name: s.Name}}, nil)
	}
	return err
}

// manyJobs has 1,000 jobs that fit no node. They are due every second, so the loop is always as
// busy as it is at the start of a minute with "* * * * *".
func manyJobs(ctx context.Context, c *client.Client, begun func()) error {
	for n := range 1000 {
		if _, err := c.PutJob(ctx, fmt.Sprint("job", n), api.PutJob{Workload: oversized.Name, JobSpec: cluster.JobSpec{Schedule: "@every 1s"}}); err != nil {
			return err
		}
	}
	begun()
	return nil
}

// manyPending requests 10,000 instances that fit no node every 10 s, and deletes the earlier ones.
func manyPending(ctx context.Context, c *client.Client, begun func()) error {
	for round := 0; ; round++ {
		for range 2 { // one request may use only so many subnets, and deletions leave some partly full
			if _, err := c.CreateInstances(ctx, api.CreateInstances{Workload: unfit.Name, Count: cluster.MaxBatch / 2}); err != nil {
				return err
			}
		}
		if round == 0 {
			begun()
		}
		if err := wait.Sleep(ctx, 10*time.Second); err != nil {
			return err
		}
		if _, err := c.DeleteInstances(ctx, client.InstanceFilter{}); err != nil {
			return err
		}
	}
}

// muchScaling scales 50 services that fit no node between 0 and 4 without a pause.
func muchScaling(ctx context.Context, c *client.Client, begun func()) error {
	for round := 0; ; round++ {
		for n := range 50 {
			if _, err := c.PutService(ctx, fmt.Sprint("app", n), api.PutService{Workload: unfit.Name, Count: new(4 - round%2*4)}); err != nil {
				return err
			}
		}
		if round == 0 {
			begun()
		}
	}
}

// manyStarts starts and deletes 30 containers without a pause. They reserve little, so that they
// leave the other tenant room.
func manyStarts(ctx context.Context, c *client.Client, begun func()) error {
	for round := 0; ; round++ {
		made, err := c.CreateInstances(ctx, api.CreateInstances{Workload: recipe.Name, Count: 30})
		if err != nil {
			return err
		}
		if round == 0 {
			begun()
		}
		if _, err := c.Wait(ctx, made, client.Active, nil); err != nil {
			return err
		}
		if _, err := c.DeleteInstances(ctx, client.InstanceFilter{}); err != nil {
			return err
		}
		if _, err := c.Wait(ctx, made, client.Deleted, nil); err != nil {
			return err
		}
	}
}

// manyRequests keeps 200 requests for 10,000 instances open. Each is refused for its last name.
func manyRequests(ctx context.Context, c *client.Client, begun func()) error {
	if _, err := c.CreateInstances(ctx, api.CreateInstances{Workload: oversized.Name, Name: fmt.Sprint("taken-", cluster.MaxBatch)}); err != nil {
		return err
	}
	clients, ctx := errgroup.WithContext(ctx)
	for range 200 {
		clients.Go(func() error {
			for {
				_, err := c.CreateInstances(ctx, api.CreateInstances{Workload: oversized.Name, Name: "taken", Count: cluster.MaxBatch})
				if !errors.Is(err, cluster.ErrExists) {
					return errors.Join(errors.New("the request was not refused for its name"), err)
				}
			}
		})
	}
	begun()
	return clients.Wait()
}

// removeTenant deletes a tenant with its jobs, services and instances.
func removeTenant(ctx context.Context, operator *client.Client, id string) error {
	ctx, cancel := context.WithTimeout(ctx, commandLimit)
	defer cancel()
	c := operator.ForTenant(id)
	jobs, failed := c.Jobs(ctx)
	for _, job := range jobs {
		failed = errors.Join(failed, c.DeleteJob(ctx, job.ID))
	}
	services, err := c.Services(ctx)
	for _, s := range services {
		failed = errors.Join(failed, c.DeleteService(ctx, s.ID))
	}
	if err := errors.Join(failed, err); err != nil {
		return err
	}
	if len(jobs)+len(services) == 0 {
		if _, err := c.DeleteInstances(ctx, client.InstanceFilter{}); err != nil {
			return err
		}
	}
	for { // each attempt waits for the deletions for a while
		if err := operator.DeleteTenant(ctx, id); !errors.Is(err, cluster.ErrConflict) || wait.Sleep(ctx, time.Second) != nil {
			return err
		}
	}
}
