package usecase

import (
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/ssntp"
)

// A new volume of a stopped container does not silently miss the copy of what it covers: a detach
// warns, and the node gets the volume with the Delete.
func TestNewVolumeOfAStoppedContainer(t *testing.T) {
	inWorld(t, func(w *world) {
		w.create(1, "box")
		w.untilState(cluster.Active, 1)
		if _, err := w.c.StopInstance(w.ctx, w.tenant.ID, "box"); err != nil {
			w.t.Fatal(err)
		}
		w.untilState(cluster.Stopped, 1)
		for name, readOnly := range map[string]bool{"data": false, "shown": true, "early": false} {
			w.volume(name)
			place := cluster.VolumePlace{Target: "/" + name, ReadOnly: readOnly}
			if _, err := w.c.AttachVolume(w.ctx, w.tenant.ID, name, "box", place); err != nil {
				w.t.Fatal(err)
			}
		}
		w.detach("shown", cluster.VolumeAvailable)
		w.detach("early", cluster.VolumeAvailable)
		var warnings []string
		w.db.View(w.ctx, func(r store.Reader) error {
			for event := range state.AllEvents(r) {
				if event.Reason == "VolumeDetached" && event.Severity == cluster.Warning {
					warnings = append(warnings, event.Message)
				}
			}
			return nil
		})
		if len(warnings) != 1 || !strings.Contains(warnings[0], "the files in /early stay in the instance") {
			w.t.Errorf("the warnings are %q", warnings)
		}

		box := w.instance("box")
		var sent []payload.Volume
		w.fake.with(func() {
			w.fake.drop = func(_ int, f ssntp.Frame, _ bool) bool {
				if f.Operand == ssntp.Delete && decoded[payload.Delete](f).Instance == box.ID {
					sent = decoded[payload.Delete](f).Volumes
				}
				return false
			}
		})
		if _, err := w.c.DeleteInstance(w.ctx, w.tenant.ID, "box", false); err != nil {
			w.t.Fatal(err)
		}
		w.untilVolume("data", cluster.VolumeAvailable)
		w.fake.with(func() {
			if len(sent) != 1 || sent[0].Target != "/data" {
				w.t.Errorf("the Delete has the volumes %+v", sent)
			}
		})
	})
}
