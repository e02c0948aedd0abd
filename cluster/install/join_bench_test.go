package install_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/require"
)

// crowd is how many machines join at once.
const crowd = 50

// BenchmarkJoin times the first machine of a cluster until its node is ready, another one that
// joins, and a crowd that does so at once. All share this machine's processors and Docker Engine.
// It leaves them behind, so run it once, in bin/testmachine.
func BenchmarkJoin(b *testing.B) {
	require.Machine(b)
	machines := computers(b, 2+crowd)
	lasting, err := os.MkdirTemp("", "") // daemons write there until the test machine ends
	require.NoError(b, err)
	for i := range machines {
		machines[i].Root = filepath.Join(lasting, machines[i].name)
	}
	timed := func(do func()) float64 {
		begun := time.Now()
		do()
		return time.Since(begun).Seconds()
	}
	var said []string
	b.ReportMetric(timed(func() { said = strings.Fields(machines[0].once(b.Context(), "init")) }), "init-s")
	at := slices.Index(said, "join")
	join := func(c computer) []string { return []string{"join", said[at+1], said[at+2], "--name", c.name} }
	b.ReportMetric(timed(func() { machines[1].once(b.Context(), join(machines[1])...) }), "join-s")
	b.ReportMetric(timed(func() {
		var group errgroup.Group
		for _, c := range machines[2:] {
			group.Go(func() error {
				said, err := c.command(b.Context(), join(c)...).CombinedOutput()
				return cluster.Wrap(err, "%s: %s", c.name, said)
			})
		}
		require.NoError(b, group.Wait())
	}), "crowd-s")
	b.ReportMetric(0, "ns/op")
}
