package firewall

import (
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster/network/networktest"
	"github.com/ciaocloud/ciao/internal/require"
)

// The rules are those of firewalld 1.3 (ZONES), 2.3 (POLICIES) and 2.5 (dispatch).
func TestZoneIsReadFromFirewalldsRules(t *testing.T) {
	require.Root(t)
	require.Command(t, "nft")
	for rule, want := range map[string]bool{
		`filter_INPUT_ZONES iifname "ciaovlan" goto filter_IN_trusted`:                    true,
		`filter_INPUT_ZONES iifname "ciaovlan" goto filter_IN_public`:                     false,
		`filter_INPUT_ZONES iifname "wan" goto filter_IN_trusted`:                         false,
		`filter_INPUT_ZONES goto filter_IN_trusted`:                                       false,
		`filter_INPUT_POLICIES iifname "ciaovlan" jump filter_IN_trusted`:                 true,
		`filter_INPUT_POLICIES iifname "ciaovlan" jump filter_IN_public`:                  false,
		`filter_INPUT_dispatch iifname "ciaovlan" counter jump filter_IN_trusted_to_HOST`: true,
	} {
		space := networktest.NewSpace(t)
		host := newTestHost(t, space)
		look := func() (trusted bool) {
			space.Do(func() error { trusted = host.isTrusted(); return nil })
			return trusted
		}
		if look() {
			t.Error("trusted without firewalld")
		}
		space.Run("nft", `add table inet firewalld
			add chain inet firewalld filter_IN_trusted
			add chain inet firewalld filter_IN_public
			add chain inet firewalld filter_IN_trusted_to_HOST
			add chain inet firewalld `+strings.Fields(rule)[0]+`
			add rule inet firewalld `+rule)
		if got := look(); got != want {
			t.Errorf("%s: trusted is %t", rule, got)
		}
	}
}
