package launcher_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/node/launcher"
	"github.com/ciaocloud/ciao/cluster/node/storage/local"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp"
)

func TestStartWaitsForMissingData(t *testing.T) {
	for _, missing := range []string{"disk", "volume"} {
		t.Run(missing, func(t *testing.T) {
			n := newWorld(t).node()
			home := local.Home{Directory: filepath.Join(n.dir, "volumes"), InUse: func() bool { return launcher.UsesVolumes(filepath.Join(n.dir, "launcher")) }}
			volumes, err := home.Open()
			require.NoError(t, err)
			t.Cleanup(func() { volumes.Close() })
			n.config = func(c *launcher.Config) { c.Storage = volumes }
			n.run()
			s := newStart(1)
			s.Volumes = []payload.Volume{order(s, "data", 0, false).Volume}
			n.send(ssntp.Start, n.id.String(), s)
			n.becomes(s.Instance, cluster.Active)
			if !home.InUse() {
				t.Error("the records do not show that the node has volumes")
			}

			path, away := home.Directory, filepath.Join(n.dir, "away")
			if missing == "volume" {
				path = filepath.Join(path, s.Volumes[0].ID)
			}
			require.NoError(t, os.Rename(path, away))
			s.Generation++
			n.send(ssntp.Start, n.id.String(), s)
			n.eventually("the start waits", func() bool {
				report := n.states[s.Instance]
				return report.State == cluster.Starting && report.Cause == cluster.CauseDisk
			})
			require.NoError(t, os.Rename(away, path))
			n.becomes(s.Instance, cluster.Active)
		})
	}
}
