package cluster

import (
	"errors"
	"fmt"
	"testing"
)

func TestCauseOutranksWording(t *testing.T) {
	const denied = "image a/b: pull: not found: store a login with `ciao create login docker.io --user NAME --password-stdin`: denied"
	silent := Verdict{Status: HealthFailing, Reason: "it does not answer on the network"}
	for name, c := range map[string]struct {
		instance Instance
		want     Cause
	}{
		"reworded":              {Instance{State: Failed, Reason: "the registry is down", Cause: CausePull}, CausePull},
		"misleading text":       {Instance{State: Failed, Reason: denied, Cause: CauseStart}, CauseStart},
		"a program's text":      {Instance{State: Exited, Reason: denied}, ""},
		"reworded probe":        {Instance{State: Active, Probe: Verdict{Status: HealthFailing, Reason: "no ARP reply", Cause: CauseUnreachable}}, CauseUnreachable},
		"released: login":       {Instance{State: Failed, Reason: denied}, CauseLogin},
		"released: pull":        {Instance{State: Starting, Reason: "retrying; last attempt: image a/b: pull: unavailable"}, CausePull},
		"released: retry":       {Instance{State: Starting, Reason: "retrying; last attempt: connection refused"}, CauseStart},
		"released: unreachable": {Instance{State: Active, Probe: silent}, CauseUnreachable},
		"released: restart":     {Instance{State: Starting, Reason: "exited with code 1; starts again in 1s"}, ""},
	} {
		if got := c.instance.Why(); got != c.want {
			t.Errorf("%s: the cause is %q, want %q", name, got, c.want)
		}
	}
}

func TestInnermostCauseCounts(t *testing.T) {
	err := WithCause(fmt.Errorf("image a: %w", WithCause(ErrNotFound, CauseLogin)), CausePull)
	if CauseOf(err) != CauseLogin || !errors.Is(err, ErrNotFound) || WithCause(nil, CausePull) != nil {
		t.Errorf("%v has the cause %q", err, CauseOf(err))
	}
}
