package backup

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/require"
)

// Allocated bytes stand in for time, because reading a row copies it.
func TestRunCostsLinearly(t *testing.T) {
	cost := func(subjects int) (allocated uint64) {
		inWorld(t, func(w *world) {
			for n := range subjects {
				name, node := fmt.Sprint("n", n), []string{"a", "b"}[n%2]
				w.volume(name, node, in(w.instance(name, node)))
			}
			w.create(Settings{})
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			require.NoError(t, w.request())
			w.pass(taskTime * 3 / 2)
			run := w.repository().Run
			w.check(run.Subjects == subjects && run.Done == 2*maxQueuedPerNode, "its progress is %+v", run)
			w.pass(time.Duration(subjects) * taskTime)
			runtime.ReadMemStats(&after)
			allocated, run = after.TotalAlloc-before.TotalAlloc, w.repository().Run
			w.check(run.Result == cluster.BackupSucceeded && run.Done == subjects && w.stored() == subjects, "run %+v", run)
		})
		return allocated
	}
	small, large := cost(30), cost(300)
	t.Logf("30 subjects allocate %d KiB, and 300 %d KiB", small>>10, large>>10)
	if large > 15*small { // the store's trees get deeper; a quadratic plan is near 100
		t.Error("the cost is not linear")
	}
}
