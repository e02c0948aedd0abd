//go:build linux && !clientonly

package hostcli

import (
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	"github.com/ciaocloud/ciao/internal/terminal"
)

func TestOnlyThisMemberIsShownAsSelf(t *testing.T) {
	seen := terminal.Choose(memberColumns, "seen")[0].Value
	for want, member := range map[string]edgeapi.Member{
		"self, unreachable":   {Self: true, Unreachable: true},
		"5s ago, unreachable": {Age: cluster.Duration(5 * time.Second), Unreachable: true},
	} {
		if got := seen(member); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
