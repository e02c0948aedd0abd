package secret

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/require"
)

// deploy stores the next version of one of red's projects, and ends its deployment.
func (f fixture) deploy(project, text string, end cluster.SourceState) cluster.Source {
	f.t.Helper()
	base, _ := state.Sources.Find(f.store.Latest(), "red", project)
	content := &cluster.SourceContent{Variables: map[string]string{"A": text}}
	s, err := f.PutSource(f.t.Context(), "red", project, NewSource{BaseVersion: base.Version, Content: content})
	require.NoError(f.t, err)
	s, err = f.ReportSource(f.t.Context(), "red", project, SourceReport{Version: s.Version, State: end})
	require.NoError(f.t, err)
	return s
}

func TestEarlierSources(t *testing.T) {
	f := newFixture(t)
	for n := range 12 {
		f.deploy("shop", fmt.Sprint(n+1), cluster.SourceDeployed)
	}
	f.deploy("shop", "7", cluster.SourceDeployed)
	f.deploy("shop", "bad", cluster.SourceFailed)
	s := f.deploy("shop", "worse", cluster.SourceFailed)
	var got []string
	for _, version := range f.SourceVersions(s) {
		content, _ := f.OpenSource(version)
		got = append(got, content.Variables["A"])
	}
	if want := strings.Fields("worse 7 12 11 10 9 8 6 5 4 3"); !slices.Equal(got, want) {
		t.Errorf("the versions have %q, want %q", got, want)
	}

	f.deploy("other", "1", cluster.SourceDeployed)
	f.deploy("other", "2", cluster.SourceDeployed)
	require.NoError(t, f.DeleteSource(t.Context(), "red", "shop", func(cluster.Source) error { return nil }))
	if left := state.EarlierSources.Len(f.store.Latest()); left != 1 {
		t.Errorf("%d versions are left, want the other project's", left)
	}
	f.write(func(tx store.Tx) error {
		require.NoError(t, state.ClaimName(tx, state.TenantClaim("red"), "red", "tenant", "red"))
		_, err := state.DeleteTenant(tx, cluster.Tenant{ID: "red", Name: "red"})
		return err
	})
	if left := state.EarlierSources.Len(f.store.Latest()); left != 0 {
		t.Errorf("%d versions outlast their tenant", left)
	}
}

func TestEarlierSourcesAreBoundedInBytes(t *testing.T) {
	f := newFixture(t)
	for n := range 2 * evictedAtOnce { // more than one transaction can delete
		f.deploy(fmt.Sprint("small-", n/8), fmt.Sprint(n), cluster.SourceDeployed)
	}
	var last cluster.Source
	for n := range 45 {
		last = f.deploy(fmt.Sprint("large-", n/9), fmt.Sprint(n, strings.Repeat("x", cluster.MaxSourceBytes-100)), cluster.SourceDeployed)
	}
	used := state.EarlierSources.Tally(f.store.Latest(), state.ByTenant, "red")
	if used.Bytes > maxEarlierBytes || used.Rows > 40 || f.CountEarlierSources(last) != 8 {
		t.Errorf("the tenant keeps %+v, and its last project %d versions", used, f.CountEarlierSources(last))
	}
}
