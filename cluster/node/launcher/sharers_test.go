package launcher_test

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/node/launcher"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp"
)

// heldStorage makes volumes only when it is released.
type heldStorage struct {
	storage.Driver
	creates atomic.Int32
	release chan struct{}
}

func (s *heldStorage) Create(ctx context.Context, v storage.Volume, origin storage.Origin) error {
	s.creates.Add(1)
	select {
	case <-s.release:
	case <-ctx.Done():
	}
	return s.Driver.Create(ctx, v, origin)
}

// Sharers that start together make their volume once, and one that never ran does not take it
// along when it is deleted, even if the command says that it is unused.
func TestSharersOfANewVolume(t *testing.T) {
	n := newWorld(t).node()
	held := &heldStorage{Driver: n.keeping(), release: make(chan struct{})}
	n.config = func(c *launcher.Config) { c.Storage = held }
	runs, fails := newStart(1), newStart(1)
	v := order(runs, "data", 0, false).Volume
	v.Shared = true
	runs.Volumes, fails.Volumes = []payload.Volume{v}, []payload.Volume{v}
	n.driver.broken[fails.Name] = cluster.ErrInvalid
	n.run()
	n.send(ssntp.Start, n.id.String(), runs)
	n.send(ssntp.Start, n.id.String(), fails)
	n.eventually("one waits for the other", func() bool {
		return held.creates.Load() > 1 || slices.Contains(slices.Concat(n.steps[runs.Instance], n.steps[fails.Instance]), "pull")
	})
	close(held.release)
	n.becomes(runs.Instance, cluster.Active)
	n.becomes(fails.Instance, cluster.Failed)
	if creates := held.creates.Load(); creates != 1 {
		t.Errorf("the volume was made %d times", creates)
	}
	n.send(ssntp.Delete, n.id.String(), payload.Delete{Instance: fails.Instance, Generation: 1, Listed: true, Unused: []string{v.ID}})
	n.becomes(fails.Instance, cluster.Gone)
	_, err := held.Find(t.Context(), v.ID)
	require.NoError(t, err)
}
