package runner

import (
	"context"
	"fmt"
	"time"

	"github.com/ciaocloud/ciao/bat"
)

// sweepTime limits the final search for what the tests left behind.
const sweepTime = 2 * time.Minute

// A target is a cluster that runs tests.
type target interface {
	// do runs one test. It may be called concurrently.
	do(ctx context.Context, e entry) bat.Outcome
	// lost reports whether the target has failed, and can run no more tests.
	lost() bool
	// finish cleans up after the last test. Its error fails the run.
	finish(ctx context.Context) error
}

// local is a cluster that this process tests. In the runner's own tests, the cluster is nil.
type local struct {
	cluster *bat.Cluster
	limit   time.Duration // of a test that does not ask for more
	scale   float64
}

func (l local) do(ctx context.Context, e entry) bat.Outcome {
	limit := max(l.limit, e.test.Timeout)
	return bat.Do(ctx, l.cluster, e.suite, e.test, time.Duration(float64(limit)*max(l.scale, 1)), l.scale)
}

func (local) lost() bool { return false }

func (l local) finish(ctx context.Context) error {
	if l.cluster == nil {
		return nil
	}
	defer l.cluster.Close()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), l.cluster.Scale(sweepTime))
	defer cancel()
	switch n, err := l.cluster.Sweep(ctx, l.cluster.Run); {
	case err != nil:
		return fmt.Errorf("cannot delete what the tests left behind (%v); --sweep tries again", err)
	case n > 0:
		return fmt.Errorf("the tests left %d tenants behind, which are now deleted", n)
	}
	return nil
}

// openLocal connects to the cluster that the flags select, and gets the images that the tests need.
func (c *command) openLocal(ctx context.Context, chosen []entry, note func(name, value string)) (target, error) {
	cluster, err := c.connect(ctx, note)
	if err != nil || cluster == nil {
		return local{limit: c.limit}, err
	}
	if cluster.NodeTimeScale() > 1 && !c.parallelSet {
		c.options.parallel = emulatedParallel
	}
	for _, version := range cluster.Versions(ctx) {
		note(version.Name, version.Value)
	}
	var tests []bat.Test
	for _, e := range chosen {
		tests = append(tests, e.test)
	}
	if err := cluster.Prepare(ctx, tests, c.building); err != nil {
		cluster.Close()
		return nil, err
	}
	return local{cluster, c.limit, cluster.TimeScale}, nil
}
