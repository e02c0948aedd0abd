package launcher_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp"
)

// A moved instance starts in place on an evacuated node, even if it has never run there.
func TestMovedInstanceStartsDuringMaintenance(t *testing.T) {
	for _, tie := range []string{"a volume", "own data", "restored data", "a group"} {
		t.Run(tie, func(t *testing.T) {
			t.Parallel()
			j := newJourney(t, cluster.KindContainer)
			if tie != "own data" && tie != "restored data" {
				require.NoError(t, os.RemoveAll(j.from.engine.own(j.start.Instance)))
			}
			j.steps(moveSteps...)
			if tie != "a volume" {
				j.start.Volumes = nil
			}
			if tie == "restored data" { // it differs only by this marker
				markers, _ := filepath.Glob(filepath.Join(j.to.volumes, ".*", j.start.Instance, "moved"))
				require.NoError(t, os.Remove(markers[0]))
			}
			if tie == "a group" {
				j.start.Spec.Requirements.Together = "group"
			}
			j.to.send(ssntp.Evacuate, j.to.id.String(), struct{}{})
			j.arrive()
		})
	}
}
