package web

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/internal/access"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestSearchHasEveryNoun(t *testing.T) {
	site, err := New(Config{})
	require.NoError(t, err)
	searched := mapped(site.searchKinds, func(k searchKind) string { return k.plural })
	exempt := []string{"certificates", "cncis", "sources", "tokens"} // these have no page of their own
	want := slices.Sorted(slices.Values(slices.Concat(searched, exempt)))
	files, err := filepath.Glob("../internal/nouns/*.go")
	require.NoError(t, err)
	var declared []string
	declaration := regexp.MustCompile(`(?s)= Noun\[.*?Plural: +"([^"]+)"`)
	for _, file := range slices.DeleteFunc(files, func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
		source, err := os.ReadFile(file)
		require.NoError(t, err)
		for _, match := range declaration.FindAllStringSubmatch(string(source), -1) {
			declared = append(declared, match[1])
		}
	}
	if slices.Sort(declared); !slices.Equal(declared, want) {
		t.Errorf("package nouns declares\n%v\nbut the search has or exempts\n%v", declared, want)
	}
	operator := access.Caller{Operator: true, By: cluster.ByCertificate}
	for _, k := range site.searchKinds {
		if !operator.May(k.section().operation, "") || k.create.Title != "" && !operator.May(k.creation, "") {
			t.Errorf("%s names an unknown operation: %s or %s", k.plural, k.section().operation, k.creation)
		}
	}
}

func TestOneKindDoesNotHideTheOthers(t *testing.T) {
	site, err := New(Config{})
	require.NoError(t, err)
	site.searchKinds = nil
	for plural, find := range map[string]func(*request, string) (hits, error){
		"jobs":    func(*request, string) (hits, error) { return hits{}, cluster.ErrUnavailable },
		"images":  func(*request, string) (hits, error) { panic("a bug") },
		"backups": func(r *request, _ string) (hits, error) { <-r.Context().Done(); return hits{}, r.Context().Err() },
		"volumes": func(*request, string) (hits, error) { return hits{Rows: []hit{{Name: "orders"}}}, nil },
	} {
		site.searchKinds = append(site.searchKinds, searchKind{plural: plural, find: find})
	}
	synctest.Test(t, func(t *testing.T) {
		r := &request{Request: httptest.NewRequest(http.MethodGet, "/t/blue/search?search=orders", nil), site: site, Tenant: api.Tenant{ID: "1", Name: "blue"}}
		r.rights.Roles = map[string]cluster.Role{"1": cluster.RoleViewer}
		p, err := search(r)
		require.NoError(t, err)
		content, err := r.content(p)
		require.NoError(t, err)
		for _, want := range []string{"<b>orders</b>", "Jobs could not be searched", "Images could not be searched", "no answer within 5s"} {
			if !strings.Contains(string(content), want) {
				t.Errorf("the page lacks %q:\n%s", want, content)
			}
		}
	})
}
