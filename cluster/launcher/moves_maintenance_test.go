package launcher_test

import (
	"os"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp"
)

// An instance with local data starts in place on an evacuated node, even if it has never run there.
func TestMovedInstanceStartsDuringMaintenance(t *testing.T) {
	for _, data := range []string{"a volume", "own data"} {
		t.Run(data, func(t *testing.T) {
			t.Parallel()
			j := newJourney(t, cluster.KindContainer)
			if data == "a volume" {
				require.NoError(t, os.RemoveAll(j.from.engine.own(j.start.Instance)))
			}
			j.steps(moveSteps...)
			if data == "own data" {
				j.attempt.Cargo.Instances[0].Start.Volumes = nil
			}
			j.to.send(ssntp.Evacuate, j.to.id.String(), struct{}{})
			j.arrive()
		})
	}
}
