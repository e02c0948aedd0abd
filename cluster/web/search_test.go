package web_test

import (
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/cluster/web/webtest"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// searched returns the addresses of a search's hits by kind, in their order.
func searched(t *testing.T, u *webtest.User, path, text string) map[string][]string {
	t.Helper()
	p := u.Get(path+"search="+url.QueryEscape(text)).Expect(t, http.StatusOK)
	checkPage(t, "search", p)
	found, kind := map[string][]string{}, ""
	for _, element := range p.Elements() {
		id, _ := webtest.Attribute(element, "id")
		if after, is := strings.CutPrefix(id, "found-"); is {
			kind = after
		} else if strings.HasPrefix(id, "failed-") {
			t.Errorf("a search for %q has %s", text, id)
		}
		if href, _ := webtest.Attribute(element, "href"); kind != "" && element.Data == "a" && element.Parent.Data == "li" {
			found[kind] = append(found[kind], href)
		}
	}
	return found
}

// sample returns a noun's plural, and the name and id of one of its items.
func sample[T any](t *testing.T, c *client.Client, n nouns.Noun[T]) []string {
	t.Helper()
	items, err := n.List(c, t.Context())
	if err != nil || len(items) == 0 {
		t.Fatalf("the sample has no %s: %v", n.Plural, err)
	}
	if nouns.Erase(n).Has("id") {
		return []string{n.Plural, n.Name(items[0]), terminal.Columns("id", n.Values)[0].Value(items[0])}
	}
	return []string{n.Plural, n.Name(items[0])}
}

func TestSearch(t *testing.T) {
	t.Parallel()
	c := webtest.New(t).Fill().FillData()
	operator, owner, viewer := c.AsOperator(), c.AsOwner(apiservertest.Blue), c.Serve(c.As(cluster.RoleViewer, apiservertest.Blue))
	const inBlue = "/t/blue/search?"
	finds := func(u *webtest.User, path, kind, text string) []string {
		t.Helper()
		found := searched(t, u, path, text)[kind]
		if len(found) == 0 {
			t.Errorf("%s%s finds no %s", path, text, kind)
		}
		for _, address := range found {
			u.Get(address).Expect(t, http.StatusOK)
		}
		return found
	}
	blue, all := owner.Client, operator.Client
	for _, s := range [][]string{
		sample(t, blue, nouns.Instances), sample(t, blue, nouns.Services), sample(t, blue, nouns.Projects), sample(t, blue, nouns.Jobs),
		sample(t, blue, nouns.Workloads), sample(t, blue, nouns.Volumes), sample(t, blue, nouns.Snapshots), sample(t, blue, nouns.Backups),
		sample(t, blue, nouns.Repositories), sample(t, blue, nouns.Deletions), sample(t, blue, nouns.Secrets), sample(t, blue, nouns.Logins), sample(t, blue, nouns.Channels),
		sample(t, blue, nouns.ExternalIPs), sample(t, blue, nouns.Users), sample(t, blue, nouns.APIKeys),
	} {
		finds(owner, inBlue, s[0], s[1])
		finds(operator, "/search?", s[0], s[len(s)-1])
	}
	for _, s := range [][]string{sample(t, all, nouns.Nodes), sample(t, all, nouns.Pools), sample(t, all, nouns.Tenants)} {
		finds(operator, inBlue+"only=yes&", s[0], s[1])
		if found := searched(t, owner, inBlue, s[2]); len(found) > 0 && s[0] != "tenants" {
			t.Errorf("an owner finds %v by the id of one of the %s", found, s[0])
		}
	}
	db, err := blue.Instance(t.Context(), "db")
	require.NoError(t, err)
	for _, text := range []string{"DB", db.ID[:8], db.Addresses[0].String(), "postgres:17"} {
		if found := finds(viewer, inBlue, "instances", text); !slices.Contains(found, "/t/blue/instances/db") {
			t.Errorf("%s finds %v", text, found)
		}
	}
	finds(viewer, inBlue, "services", "redis:7")
	finds(viewer, inBlue, "jobs", "busybox")
	for _, title := range []string{"audit", "repositories", "create", "invite", "account", "overview", "attention", "status"} {
		finds(owner, inBlue, "pages", title)
	}
	finds(operator, "/search?", "pages", "quota")

	green, err := c.Client(c.Tenant(apiservertest.Green)).Instance(t.Context(), "db")
	require.NoError(t, err)
	for _, text := range []string{green.ID, "olga", "dashboard", "audit", "create volume", webtest.Password} {
		if found := searched(t, viewer, inBlue, text); len(found) > 0 {
			t.Errorf("a viewer finds %v by %s", found, text)
		}
	}
	for path, want := range map[string][]string{inBlue: {"/t/green/instances/db"}, inBlue + "only=yes&": nil} {
		if found := searched(t, operator, path, green.ID)["instances"]; !slices.Equal(found, want) {
			t.Errorf("%s finds %v for an operator", path, found)
		}
	}
	owner.Get("/search?search=db").Expect(t, http.StatusOK, `href="/t/blue/instances/db"`, "list instances --search db")
	owner.Get(inBlue+"search="+strings.Repeat("x", 201)).Expect(t, http.StatusUnprocessableEntity, "more than 200 characters")
	searched(t, operator, inBlue, webtest.Markup+webtest.Controls)
}

func TestSearchIsBoundedAndPutsTheBestFirst(t *testing.T) {
	t.Parallel()
	owner := webtest.New(t).AsOwner(apiservertest.Blue)
	ctx := t.Context()
	_, err := owner.Client.CreateWorkload(ctx, api.CreateWorkload{
		Name: "big", Kind: cluster.KindContainer, Image: "postgres", Requirements: api.Requirements{MemoryMiB: 4 << 20},
	})
	require.NoError(t, err)
	for name, count := range map[string]int{"app-db": 101, "db": 1} {
		_, err = owner.Client.CreateInstances(ctx, api.CreateInstances{Workload: "big", Name: name, Count: count})
		require.NoError(t, err)
	}
	for _, text := range []string{"db", "postgres"} {
		found := searched(t, owner, "/t/blue/search?", text)["instances"]
		if len(found) != 8 || text == "db" && found[0] != "/t/blue/instances/db" {
			t.Errorf("%s finds %v", text, found)
		}
		owner.Get("/t/blue/search?search="+text).Expect(t, http.StatusOK, "All 102 instances")
	}
}
