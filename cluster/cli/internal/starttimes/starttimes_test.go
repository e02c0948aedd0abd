package starttimes

import (
	"testing"
	"time"
)

func TestBatchTimes(t *testing.T) {
	at := func(second int64) time.Time { return time.Unix(second, 0) }
	got := summarize("x", 3, []startTimes{{at(2), at(5), at(6), at(14)}, {at(0), at(1), at(2), at(6)}})
	want := Batch{
		Label: "x", Instances: 3, Measured: 2, Total: 14, Average: 9, Variance: 9,
		Controller: 2, ControllerVariance: 1, Scheduler: 1, Launcher: 6, LauncherVariance: 4,
	}
	if got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
