package simulation

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
)

// Probes are what other users experienced while the instances started.
type Probes struct {
	// Reads list the first 20 instances of each tenant in turn.
	Reads Latency `json:"reads"`
	// Starts last from a new tenant's request for one instance until the API shows it as active.
	// That includes the start of its CNCI.
	Starts Latency `json:"starts"`
}

// Latency sums up how long some requests took.
type Latency struct {
	Count int     `json:"count"`
	P50   Seconds `json:"p50_seconds"`
	P99   Seconds `json:"p99_seconds"`
	Max   Seconds `json:"max_seconds"`
}

// String is for a line of a table.
func (l Latency) String() string {
	if l.Count == 0 {
		return "not measured; see --probe"
	}
	return fmt.Sprintf("%d: p50 %s, p99 %s, the slowest %s", l.Count, l.P50, l.P99, l.Max)
}

const (
	readInterval  = 20 * time.Millisecond
	startInterval = time.Second
	// maxProbes bounds the small tenants, for whom two more nodes have room.
	maxProbes = 300
)

// connectProber returns a client with a connection of its own, as another user would have.
func (s *simulation) connectProber(ctx context.Context) (*client.Client, error) {
	user, err := s.operator()
	if err != nil {
		return nil, err
	}
	if _, err := user.Workloads(ctx); err != nil {
		user.Close()
		return nil, err
	}
	return user, nil
}

// probe makes requests until done is closed.
func probe(ctx context.Context, user *client.Client, tenants []string, done <-chan struct{}) (*Probes, error) {
	var probes Probes
	both, ctx := errgroup.WithContext(ctx)
	both.Go(func() (err error) {
		probes.Reads, err = repeat(readInterval, -1, done, func(n int) (time.Duration, error) {
			begun := time.Now()
			_, err := user.ForTenant(tenants[n%len(tenants)]).SearchInstances(ctx, client.InstanceFilter{}, client.Query{Limit: 20})
			return time.Since(begun), err
		})
		return err
	})
	both.Go(func() (err error) {
		probes.Starts, err = repeat(startInterval, maxProbes, done, func(n int) (time.Duration, error) { return startSmall(ctx, user, n) })
		return err
	})
	return &probes, both.Wait()
}

// repeat begins a request at each interval, up to most (-1: no limit) or until done is closed.
// It does not wait for the previous request, because that would hide slow periods.
func repeat(interval time.Duration, most int, done <-chan struct{}, request func(n int) (time.Duration, error)) (Latency, error) {
	var all errgroup.Group
	var mu sync.Mutex
	var times []time.Duration
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for n, over := 0, false; n != most && !over; n++ {
		all.Go(func() error {
			took, err := request(n)
			mu.Lock()
			defer mu.Unlock()
			times = append(times, took)
			return err
		})
		select {
		case <-ticker.C:
		case <-done:
			over = true
		}
	}
	err := all.Wait()
	slices.Sort(times)
	return Latency{len(times), percentile(times, 50), percentile(times, 99), percentile(times, 100)}, err
}

// startSmall creates a tenant, and returns how long its first instance takes.
func startSmall(ctx context.Context, operator *client.Client, n int) (time.Duration, error) {
	tenant, err := operator.CreateTenant(ctx, api.CreateTenant{Name: fmt.Sprint("small-", n+1)})
	if err != nil {
		return 0, err
	}
	small, begun := operator.ForTenant(tenant.ID), time.Now()
	created, err := small.CreateInstances(ctx, api.CreateInstances{Workload: workload})
	if err != nil {
		return 0, err
	}
	err = await(ctx, func() (bool, error) {
		instance, err := small.Instance(ctx, created[0].ID)
		if instance.State == cluster.Failed {
			err = fmt.Errorf("the instance of a small tenant failed: %s", instance.Reason)
		}
		return instance.State == cluster.Active, err
	})
	return time.Since(begun), err
}
