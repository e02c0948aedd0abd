package source

import (
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/deploy"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestSecurityGroupsOfStoredManifest(t *testing.T) {
	f := newFixture(t)
	const last = "- {name: c, inbound: [{from: a}]}\n"
	const manifest = "name: shop\nsecurity_groups:\n- {name: a, inbound: [{from: b}]}\n- {name: b, outbound: [{to: a}]}\n"
	f.deploy(uploaded("m.yaml", manifest+last), Options{}, "security-group a created", "security-group b created", "security-group c created")

	review := f.check(f.edit("m.yaml", last, "- {name: d, inbound: [{from: e}]}\n"), Options{})
	warned := slices.ContainsFunc(review.Warnings, func(text string) bool { return strings.Contains(text, "group e, which does not exist") })
	if !warned || !slices.Equal(review.Orphans, []string{"security group c"}) {
		t.Errorf("the warnings are %q, and the orphans %q", review.Warnings, review.Orphans)
	}

	groups, err := f.c.SecurityGroups(t.Context())
	require.NoError(t, err)
	slices.SortFunc(groups, func(a, b api.SecurityGroup) int { return strings.Compare(a.Name, b.Name) }) // a is refused until c is gone
	if left, err := deploy.DeleteSecurityGroups(t.Context(), f.c, groups); err != nil || len(left) > 0 {
		t.Errorf("%+v are left: %v", left, err)
	}
}
