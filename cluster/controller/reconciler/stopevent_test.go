package reconciler

import (
	"testing"

	"github.com/ciaocloud/ciao/cluster"
)

func TestEventOfStopSaysThatItWasKilled(t *testing.T) {
	before := cluster.Instance{Name: "db", State: cluster.Stopping}
	after := cluster.Instance{Name: "db", State: cluster.Stopped, Reason: "killed after the grace time of 10s"}
	event := changeEvent(before, after)
	if want := "Instance db was stopped: " + after.Reason; event.Message != want || event.Severity != cluster.Warning {
		t.Errorf("event is %+v, want the warning %q", event, want)
	}
}
