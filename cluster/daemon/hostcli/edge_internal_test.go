//go:build linux && !clientonly

package hostcli

import (
	"strings"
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

func TestLenderSeesItsDisk(t *testing.T) {
	used := terminal.Choose(memberColumns, "disk used")[0].Value
	self := edgeapi.Member{Disk: &edgeapi.Disk{OfferMiB: 400, ContainerMiB: 150, UsedMiB: 380, Full: true}}
	if own, other := used(self), used(edgeapi.Member{}); own != "380 of 400 MiB, full" || other != "" {
		t.Errorf("the column has %q and %q", own, other)
	}
	if got := describeMember([]edgeapi.Member{self}); !strings.HasSuffix(got, "380 of 400 MiB, full; one container may use 150 MiB.") {
		t.Errorf("create prints %q", got)
	}
}
