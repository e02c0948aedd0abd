package backup

import (
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/data/subject"
)

func TestInstanceWithoutItsLostDataGetsNoNewerBackup(t *testing.T) {
	inWorld(t, func(w *world) {
		w.create(Settings{})
		db := w.instance("db", "", func(i *cluster.Instance) {
			i.Bound = false
			subject.Hold(i, "b", "lost", time.Now())
		})
		w.volume("logs", "a", in(db))
		w.run()
		w.expect("volume logs: logs")
	})
}
