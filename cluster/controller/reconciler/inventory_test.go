package reconciler

import (
	"maps"
	"strconv"
	"testing"
	"time"
)

func TestNodesOfAGrowingClusterAreToldToSampleLessOften(t *testing.T) {
	r := &Reconciler{nodes: map[string]*node{}, deadlines: newDeadlines()}
	told := map[int]time.Duration{}
	for n := 1; n <= 10_000; n++ {
		if r.node(strconv.Itoa(n)); len(r.deadlines.due(time.Now())) > 0 {
			told[n] = statisticsInterval(n) / time.Second
		}
	}
	if want := (map[int]time.Duration{1501: 12, 3001: 18, 4501: 24, 6001: 30}); !maps.Equal(told, want) {
		t.Errorf("seconds by number of nodes: %d, want %d", told, want)
	}
}
