package web_test

import (
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/web/webtest"
	"github.com/ciaocloud/ciao/internal/require"
)

var uuids = regexp.MustCompile(`[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}`)

// Each role is offered only links and buttons that work for it, and sees nothing of another tenant.
func TestCrawlAsEachRole(t *testing.T) {
	t.Parallel()
	c := webtest.New(t).Fill().FillData()
	green := map[string]bool{apiservertest.Green: true}
	for _, p := range c.AsOwner(apiservertest.Green).Crawl() {
		for _, id := range uuids.FindAllString(p.HTML, -1) {
			green[id] = true
		}
	}
	pool, err := c.Client(c.Operator()).Pool(t.Context(), "lab")
	require.NoError(t, err)
	delete(green, pool.ID) // all tenants share it
	media, err := c.Client(c.Tenant(apiservertest.Blue)).Grant(t.Context(), "media")
	require.NoError(t, err)
	for _, n := range media.Nodes { // both tenants have a grant there
		delete(green, n.Node)
	}
	if len(green) < 10 {
		t.Fatalf("green's pages have only %d ids", len(green))
	}
	roles := []cluster.Role{cluster.RoleViewer, cluster.RoleMember, cluster.RoleOwner}
	users, crawled := map[cluster.Role]*webtest.User{}, map[cluster.Role][]webtest.Page{}
	for _, role := range roles {
		users[role] = c.Serve(c.As(role, apiservertest.Blue))
		crawled[role] = users[role].Crawl()
		for _, p := range crawled[role] {
			checkPage(t, string(role), p)
			for id := range green {
				if strings.Contains(p.HTML, id) {
					t.Errorf("%s: %s has green's id %s", role, p.Path, id)
				}
			}
			if role == cluster.RoleViewer && strings.Contains(p.HTML, webtest.Password) {
				t.Errorf("%s shows a workload's environment to a viewer", p.Path)
			}
		}
	}
	owner := users[cluster.RoleOwner]
	for _, p := range firstOfEachRoute(crawled[cluster.RoleOwner]) {
		if path, own := strings.CutPrefix(p.Path, "/t/blue/"); own {
			if got := owner.Get("/t/green/" + path); got.Status != http.StatusForbidden && got.Status != http.StatusNotFound {
				t.Errorf("blue's owner gets %s with status %d", got.Path, got.Status)
			}
		}
	}
	for _, role := range roles {
		pressAll(t, users[role], crawled[role], "", func(what string, p webtest.Page) {
			if p.Status == http.StatusForbidden && !strings.Contains(p.Problem(), ": quota ") {
				t.Errorf("%s is offered %s, and refused: %s", role, what, p.Problem())
			}
		})
	}
}

// An operator sees every page, and all that tenants have written.
func TestHostileTextStaysText(t *testing.T) {
	t.Parallel()
	operator := webtest.New(t).FillHostile().AsOperator()
	pages := operator.Crawl()
	if !slices.ContainsFunc(pages, func(p webtest.Page) bool { return strings.Contains(p.HTML, "x-injected") }) {
		t.Fatal("no page shows the hostile text")
	}
	for _, p := range pages {
		checkPage(t, "operator", p)
	}
	pages = slices.DeleteFunc(pages, func(p webtest.Page) bool {
		return strings.HasPrefix(p.Path, "/t/") && !strings.HasPrefix(p.Path, "/t/"+webtest.LongName)
	})
	hostile := webtest.Markup + webtest.Controls
	for _, p := range firstOfEachRoute(pages) {
		query := url.Values{}
		for _, element := range p.Elements() {
			if name, found := webtest.Attribute(element, "name"); found {
				query.Set(name, hostile)
			}
		}
		path, _, _ := strings.Cut(p.Path, "?")
		checkText(t, path+" with hostile parameters", operator.Get(path+"?"+query.Encode()))
		checkText(t, path+" with a hostile name", operator.Get(path+url.PathEscape(hostile)))
	}
	pressAll(t, operator, pages, hostile, func(what string, p webtest.Page) { checkText(t, what, p) })
}

func firstOfEachRoute(pages []webtest.Page) []webtest.Page {
	seen := map[string]bool{}
	return slices.DeleteFunc(slices.Clone(pages), func(p webtest.Page) bool {
		again := seen[p.Route]
		seen[p.Route] = true
		return again
	})
}

// pressAll presses each kind of button once, but confirms nothing. If text is not empty, it presses
// only the buttons of forms with text fields, and types the text into all of them.
func pressAll(t *testing.T, user *webtest.User, pages []webtest.Page, text string, check func(what string, response webtest.Page)) {
	t.Helper()
	pressed := map[string]bool{}
	for _, p := range pages {
		for _, button := range p.Buttons() {
			kind := p.Route + button.Label
			if button.Action == "/preferences" {
				kind = button.Action
			}
			if pressed[kind] || text != "" && len(button.Typed) == 0 {
				continue
			}
			pressed[kind] = true
			fields := slices.Clone(button.Fields)
			for i := 0; i < len(fields) && text != ""; i += 2 {
				if slices.Contains(button.Typed, fields[i]) {
					fields[i+1] = text
				}
			}
			what, response := "the button "+button.Label+" on "+p.Path, user.Post(button.Action, fields...)
			if response.Status >= http.StatusInternalServerError || response.Route == "/" {
				t.Errorf("%s leads to %s with status %d", what, response.Path, response.Status)
			}
			if text != "" && response.Status != http.StatusOK {
				for _, name := range button.Typed {
					secret := name == "value" && strings.Contains(p.Route, "secret")
					if kept := slices.ContainsFunc(response.Buttons(), func(b webtest.Button) bool { return keeps(b, name) }); kept == secret {
						t.Errorf("%s: the refused form keeps the field %s: %t", what, name, kept)
					}
				}
			}
			check(what, response)
		}
	}
	if len(pressed) == 0 {
		t.Error("no page has a button")
	}
}

func keeps(button webtest.Button, name string) bool {
	i := slices.Index(button.Fields, name)
	return i >= 0 && strings.Contains(button.Fields[i+1], webtest.Markup)
}

// checkPage checks the target of a link.
func checkPage(t *testing.T, who string, p webtest.Page) {
	t.Helper()
	// A service can replace a failing instance during the crawl, and the new one has no log yet.
	replaced := p.Status == http.StatusConflict && strings.HasSuffix(p.Path, "/log/download") && strings.Contains(p.Problem(), "has printed nothing yet")
	if p.Status != http.StatusOK && !replaced {
		t.Errorf("%s: %s links to %s, which has status %d: %s", who, p.Referrer, p.Path, p.Status, p.Problem())
	}
	ids := map[string]bool{}
	for _, element := range p.Elements() {
		if id, found := webtest.Attribute(element, "id"); found {
			if ids[id] {
				t.Errorf("%s: %s has the id %q twice, so updates would go to the wrong element", who, p.Path, id)
			}
			ids[id] = true
		}
	}
	checkText(t, who+": "+p.Path, p)
}

// checkText checks that a page has no injected markup, and no control character that could reorder
// the text around it, or reach a terminal through the clipboard.
func checkText(t *testing.T, what string, p webtest.Page) {
	t.Helper()
	what = strings.ReplaceAll(what, webtest.LongName, "LONG")
	for _, element := range p.Elements() {
		for _, attribute := range element.Attr {
			if strings.Contains(attribute.Key, "x-injected") {
				t.Errorf("%s: text became an attribute of <%s>", what, element.Data)
			}
		}
		if element.Data == "x-injected" {
			t.Errorf("%s: text became an element", what)
		}
		for child := range element.ChildNodes() {
			if element.Data != "textarea" && strings.ContainsAny(child.Data, "\x1b\a\u009b\u202e\u2067") {
				t.Errorf("%s: <%s> shows control characters: %.150q", what, element.Data, child.Data)
			}
		}
	}
	for _, command := range p.Commands() {
		if strings.ContainsAny(command, "\x1b\a\u009b") {
			t.Errorf("%s: a command has control characters: %.150q", what, command)
		}
	}
}
