//go:build browser

package browsertest

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/page"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/web/webtest"
	"github.com/ciaocloud/ciao/internal/require"
)

// A newcomer goes from an empty tenant through the whole life of an instance.
func TestLifeOfAnInstance(t *testing.T) {
	t.Parallel()
	for _, by := range []string{"mouse", "keyboard", "no script"} {
		t.Run(by, func(t *testing.T) {
			t.Parallel()
			owner, tab := webtest.New(t).AsOwner(apiservertest.Blue), NewTab(t)
			press, fill := tab.Click, tab.Fill
			switch by {
			case "keyboard":
				press = func(name string) { tab.TabTo(name); tab.Press(Enter) }
				fill = func(name, text string) { tab.TabTo(name); tab.Press(text) }
			case "no script":
				tab.DisableScript()
			}
			becomes := func(state cluster.State) {
				t.Helper()
				if by == "no script" {
					tab.Wait(`document.querySelector('#head .state') !== null`) // else the reload may cancel the redirect
					tab.Until("the instance is "+string(state), func() bool {
						instance, err := owner.Client.Instance(t.Context(), "shop")
						return err == nil && instance.State == state
					})
					tab.Reload()
				}
				tab.Wait(`document.querySelector('#head .state').innerText === ` + quote(string(state)))
			}
			tab.Open(owner.URL)
			press("Create the first instance")
			press("Run a container image")
			fill("Image", "nginx")
			fill("Name", "shop")
			if by == "keyboard" {
				tab.TabTo("input[name=as]:checked")
				tab.Press(Down)
			} else {
				tab.Click("label:has([value=instances])")
			}
			press("form[method=post] .actions .primary")
			becomes(cluster.Active)
			press("Stop")
			becomes(cluster.Stopped)
			press("Start")
			becomes(cluster.Active)
			press("Log")
			tab.WaitText("started")
			press("Delete…")
			tab.WaitText("Delete shop?")
			press("Delete")
			tab.WaitText("shop is being deleted")
			tab.Until("the instance is gone", func() bool { return len(instances(t, owner.Client, "")) == 0 })
			if by == "no script" {
				tab.Reload()
			}
			tab.WaitText("Nothing runs here yet")
		})
	}
}

// withInstances returns blue's owner, who has active instances named web-1, web-2 and so on.
func withInstances(t *testing.T, count int) (*webtest.Cluster, *webtest.User) {
	t.Helper()
	c := webtest.New(t)
	owner := c.AsOwner(apiservertest.Blue)
	_, err := owner.Client.CreateWorkload(t.Context(), api.CreateWorkload{
		Name: "web", Kind: cluster.KindContainer, Image: "nginx", Requirements: api.Requirements{VCPUs: 0.01, MemoryMiB: 8},
	})
	require.NoError(t, err)
	create(t, owner.Client, "web", count)
	return c, owner
}

func create(t *testing.T, as *client.Client, name string, count int) {
	t.Helper()
	created, err := as.CreateInstances(t.Context(), api.CreateInstances{Workload: "web", Name: name, Count: count})
	require.NoError(t, err)
	_, err = as.Wait(t.Context(), created, func(i api.Instance, _ bool) (bool, error) { return i.State == cluster.Active, nil }, nil)
	require.NoError(t, err)
}

// instances returns the names of those that should be in a state, or of all.
func instances(t *testing.T, as *client.Client, desired cluster.Desired) (names []string) {
	t.Helper()
	found, err := as.SearchInstances(t.Context(), client.InstanceFilter{}, client.Query{})
	require.NoError(t, err)
	for _, instance := range found.Items {
		if desired == "" || instance.Desired == desired {
			names = append(names, instance.Name)
		}
	}
	return names
}

// Neither rows that the filter hides nor those on the next page are affected, even if they were
// ticked before.
func TestSelectAllTakesOnlyVisibleRows(t *testing.T) {
	t.Parallel()
	_, owner := withInstances(t, 101)
	create(t, owner.Client, "db", 2)
	tab := NewTab(t)
	tab.Open(owner.URL + "/t/blue/instances")
	tab.Click("Select web-1")
	tab.Fill("Search instances", "db-")
	tab.Wait("document.querySelectorAll('#rows tr').length === 2")
	tab.Click("Select all on this page")
	tab.Click("Stop")
	tab.WaitText("2 instances are stopping")
	if got := strings.Join(instances(t, owner.Client, cluster.WantStopped), " "); got != "db-1 db-2" {
		t.Errorf("stopped: %s", got)
	}
	tab.Open(owner.URL + "/t/blue/instances")
	tab.Click("Select all on this page")
	tab.Click("Stop")
	tab.WaitText("100 instances are stopping")
	if got := strings.Join(instances(t, owner.Client, cluster.WantActive), " "); got != "web-99 web-100 web-101" {
		t.Errorf("still running: %s", got)
	}
}

// To a browser, another port of the same host is the same site, so it sends cookies along.
func TestOtherOriginsAreRefused(t *testing.T) {
	t.Parallel()
	_, owner := withInstances(t, 1)
	list := owner.URL + "/t/blue/instances"
	tab := NewTab(t)
	tab.Tolerate("") // the browser logs each refusal
	tab.Open(serve(t, "", fmt.Sprintf(`<form method="post" action="%[1]s"><input name="id" value="web">
		<button name="do" value="stop">Win a prize</button></form><iframe src="%[1]s"></iframe>`, list)))
	for name, attempt := range map[string]string{
		"fetch":       `fetch(%q).then(() => true, () => false)`,
		"EventSource": `new Promise(done => Object.assign(new EventSource(%q), {onopen: () => done(true), onerror: () => done(false)}))`,
	} {
		if Eval[bool](tab, fmt.Sprintf(attempt, list)) {
			t.Errorf("another origin reads a page with %s", name)
		}
	}
	if frames := call(tab, page.GetFrameTree, cdp.Empty{}).FrameTree.ChildFrames; len(frames) != 1 || frames[0].Frame.UnreachableURL != list {
		t.Error("another origin shows a page in a frame")
	}
	tab.Click("Win a prize")
	tab.WaitText("another site sent this request")
	if stopped := instances(t, owner.Client, cluster.WantStopped); tab.Status() != http.StatusForbidden || len(stopped) > 0 {
		t.Errorf("a forged form has status %d, and stopped %v", tab.Status(), stopped)
	}
}
