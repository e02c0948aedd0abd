package client

import (
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

func TestServiceGoals(t *testing.T) {
	rolledBack := api.Service{State: api.ServiceReady, Revision: 4, Rollout: cluster.RolloutRolledBack, Reason: "web-4 was not ready"}
	for _, test := range []struct {
		name     string
		revision uint64
		service  api.Service
		want     string // "done", "waits", or part of the error
	}{
		{"its update was rolled back", 5, rolledBack, "rolled back to revision 4: web-4 was not ready"},
		{"it asked for the rollback", 4, rolledBack, "done"},
		{"it scales after a rollback", 0, rolledBack, "done"},
		{"the rollback is under way", 5, api.Service{State: api.ServiceRollingBack, Revision: 4, Rollout: cluster.RolloutRollingBack}, "waits"},
		{"a later update took over", 5, api.Service{State: api.ServiceReady, Revision: 6, Rollout: cluster.RolloutComplete}, "done"},
		{"it scales while paused", 0, api.Service{State: api.ServicePaused, Count: 2, Ready: 2}, "done"},
		{"it scales to 0 while paused", 0, api.Service{State: api.ServicePaused, Leaving: 1}, "waits"},
		{"it scales beside an extra instance", 0, api.Service{State: api.ServicePaused, Count: 2, Ready: 3}, "done"},
		{"it has run to its end", 1, api.Service{State: api.ServiceEnded, Revision: 1}, "done"},
		{"the first revision failed", 1, api.Service{State: api.ServiceFailed, Reason: "no image"}, "has failed: no image"},
		{"it waits for a dependency", 1, api.Service{State: api.ServiceWaiting, Revision: 1}, "waits"},
		{"it exited after its update", 1, api.Service{State: api.ServiceDegraded, Failure: &api.ServiceFailure{Instance: "m-1", Cause: api.CauseExit}}, "ciao logs m-1"},
		{"somebody deleted it", 1, api.Service{State: api.ServiceDeleting}, "deleted meanwhile"},
	} {
		done, err := ServiceGoal{Revision: test.revision}.reached(test.service, true)
		got := map[bool]string{true: "done", false: "waits"}[done]
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, test.want) {
			t.Errorf("%s: %q, want %q", test.name, got, test.want)
		}
	}
}
