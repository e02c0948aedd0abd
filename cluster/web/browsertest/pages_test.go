//go:build browser

package browsertest

import (
	"regexp"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/web/webtest"
	"github.com/ciaocloud/ciao/internal/require"
)

// TestEveryPage opens the pages that a crawl finds, each route for the first visitor who reaches
// it. The release tier opens each for everybody to whom it looks different, and saves screenshots.
func TestEveryPage(t *testing.T) {
	require.Slow(t)
	t.Parallel()
	thorough := require.Running(t, require.TierRelease)
	full, empty := webtest.New(t).Fill().FillData(), webtest.New(t)
	seen, contents := map[string]bool{}, map[string]bool{}
	for _, visitor := range []struct {
		name string
		user *webtest.User
	}{
		{"operator", full.Serve(full.As(cluster.RoleOperator, ""))},
		{"owner", full.Serve(full.As(cluster.RoleOwner, apiservertest.Blue))},
		{"member", full.Serve(full.As(cluster.RoleMember, apiservertest.Blue))},
		{"viewer", full.Serve(full.As(cluster.RoleViewer, apiservertest.Blue))},
		{"no-role", full.Serve(full.As("", ""))},
		{"empty", empty.AsOperator()},
	} {
		if !thorough && visitor.name != "operator" && visitor.name != "no-role" {
			continue
		}
		if thorough || visitor.name == "no-role" {
			clear(seen)
		}
		var paths []string
		for _, p := range visitor.user.Crawl() {
			kind := p.Kind()
			if !thorough { // a list of all tenants is mostly the same as that of one
				kind = strings.Replace(p.Route, "/t/{tenant}", "", 1)
			}
			if seen[kind] || len(p.Elements()) == 0 {
				continue
			}
			_, main, _ := strings.Cut(p.HTML, "<main")
			content := p.Path + numbers.ReplaceAllString(main, "0") // times and usage change between crawls
			if !contents[content] || len(paths) == 0 {              // the first page shows the visitor's menu
				paths = append(paths, p.Path)
			}
			seen[kind], contents[content] = true, true
		}
		inTwoTabs(t, visitor.name, paths, func(tab *Tab, path string) {
			tab.Open(visitor.user.URL + path)
			tab.check(visitor.name + uuids.ReplaceAllString(path, "ID"))
		})
	}
}

var (
	uuids   = regexp.MustCompile(`[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}`)
	numbers = regexp.MustCompile(`\d+`)
)

// Long words neither widen the page nor make it log errors.
func TestHostileTextFitsOnAPhone(t *testing.T) {
	t.Parallel()
	thorough := require.Running(t, require.TierSlow)
	operator := webtest.New(t).FillHostile().AsOperator()
	tab := NewTab(t)
	seen := map[string]bool{}
	for _, p := range operator.Crawl() {
		_, main, _ := strings.Cut(p.HTML, "<main")
		kind := p.Route
		if strings.Contains(main, "x-injected") {
			kind += " with markup"
		} else if !thorough || !strings.Contains(p.HTML, webtest.LongName) {
			continue
		}
		if seen[kind] || len(p.Elements()) == 0 || strings.HasPrefix(p.Path, "/t/blue") || strings.HasPrefix(p.Path, "/t/green") {
			continue
		}
		seen[kind] = true
		tab.Open(operator.URL + p.Path)
		name := "hostile" + strings.ReplaceAll(uuids.ReplaceAllString(p.Path, "ID"), webtest.LongName, "LONG")
		for _, view := range []View{Phone, Light} {
			tab.View(view)
			if overflow := tab.Overflow(); overflow != "" {
				t.Errorf("%s, %s: %s", name, view.Name, overflow)
			}
			if thorough {
				tab.Screenshot(name + "." + view.Name)
			}
		}
	}
}

// inTwoTabs visits half of the paths in each of two parallel subtests.
func inTwoTabs(t *testing.T, name string, paths []string, visit func(tab *Tab, path string)) {
	for _, half := range [][]string{paths[:len(paths)/2], paths[len(paths)/2:]} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			tab := NewTab(t)
			for _, path := range half {
				visit(tab, path)
			}
		})
	}
}

// check tests the open page in each view, and in the release tier saves its screenshots.
func (tab *Tab) check(name string) {
	tab.t.Helper()
	thorough := require.Running(tab.t, require.TierRelease)
	for _, view := range []View{Phone, Dark, Light} {
		tab.View(view)
		found := []string{tab.Overflow(), tab.Clipped()}
		if view == Light {
			found = append(found, tab.MenuOverflow())
		}
		switch {
		case view == Light, view == Phone && thorough:
			found = append(found, tab.Axe()...)
		case view == Dark:
			found = append(found, tab.Axe("color-contrast", "link-in-text-block")...)
		}
		for _, problem := range append(found, tab.Problems()...) {
			if problem != "" {
				tab.t.Errorf("%s, %s: %s", name, view.Name, problem)
			}
		}
		if thorough {
			tab.Screenshot(name + "." + view.Name)
		}
	}
}
