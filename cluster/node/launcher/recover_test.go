package launcher_test

import (
	"errors"
	"testing"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/launcher"
	"github.com/ciaocloud/ciao/internal/require"
)

// A launcher whose directory is not mounted must not take the node's containers for leftovers.
func TestEmptyDirectoryKeepsContainers(t *testing.T) {
	n, id := newWorld(t).node(), uuid.NewString()
	require.NoError(t, n.driver.write(driver.Status{ID: id, Generation: 1, Condition: driver.Ended}))
	l, err := launcher.New(launcher.Config{Link: n.link(), Directory: t.TempDir(), Drivers: n.drivers, Network: n.network})
	require.NoError(t, err)
	if err := l.Run(t.Context()); !errors.Is(err, cluster.ErrConflict) || n.driver.read(id).Condition != driver.Ended {
		t.Errorf("the container is %s: %v", n.driver.read(id).Condition, err)
	}
}
