package attention

import (
	"cmp"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

func TestAuthority(t *testing.T) {
	now := time.Now()
	for name, test := range map[string]struct {
		facts    AuthorityFacts
		severity cluster.Severity
		cause    cluster.Cause
	}{
		"valid for years":    {facts: AuthorityFacts{Expires: now.AddDate(2, 0, 0)}},
		"valid for months":   {AuthorityFacts{Expires: now.AddDate(0, 11, 0)}, cluster.Warning, cluster.CauseCAExpiry},
		"valid for days":     {AuthorityFacts{Expires: now.AddDate(0, 0, 9), Rotating: true}, cluster.Error, cluster.CauseCAExpiry},
		"a routine rotation": {AuthorityFacts{Rotating: true}, cluster.Warning, cluster.CauseRotation},
		"a theft":            {AuthorityFacts{Compromised: true, Since: now}, cluster.Error, cluster.CauseRotation},
	} {
		if got := cmp.Or(Authority(test.facts, now), &cluster.Concern{}); got.Severity != test.severity || got.Cause != test.cause {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}
