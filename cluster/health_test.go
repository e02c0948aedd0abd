package cluster

import "testing"

func TestUnreadyMentionsOnlyExistingChecks(t *testing.T) {
	for want, check := range map[string]*Health{
		"it is not reachable on the network yet": nil,
		"it has not passed its health check yet": {Port: 80},
	} {
		i := Instance{Service: "web", State: Active, Desired: WantActive}
		i.Spec.Health = check
		if got := i.Unready(); got != want {
			t.Errorf("with the check %+v: got %q, want %q", check, got, want)
		}
	}
}
