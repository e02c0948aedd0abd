//go:build browser

package browsertest

import (
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/web/webtest"
	"github.com/ciaocloud/ciao/internal/require"
)

// This reaches the states of a service's pages that no link leads to, and sends awkward values
// through a real browser's form.
func TestEditAndRollBackAService(t *testing.T) {
	require.Slow(t) // package web tests the same without a browser
	t.Parallel()
	owner, tab, ctx := webtest.New(t).AsOwner(apiservertest.Blue), NewTab(t), t.Context()
	recipe := api.CreateWorkload{Name: "app", Kind: cluster.KindContainer, Image: "shop:1", Ports: []api.PortSpec{{Port: 80}}}
	recipe.Environment = map[string]string{"MODE": "fast", "PEM": "\na\r\nb\n", "LINES": "a\n\tb", "QUOTES": `it's "so" #1`, "A:b": "</textarea>&amp;\x1b\u0085"}
	recipe.Requirements = api.Requirements{VCPUs: 0.125, Limits: api.Limits{VCPUs: 1.5}}
	recipe.Secrets, recipe.Health = []string{"key"}, &cluster.Health{Command: []string{"exit", "0"}}
	put := func() {
		t.Helper()
		request := api.PutService{Workload: "app", Recipe: &recipe, Project: "shop", Count: new(2), Update: cluster.UpdatePolicy{Stable: new(cluster.Duration)}}
		request.Update.OnFailure = cluster.PauseOnFailure // an automatic rollback would race with the browser
		_, err := owner.Client.PutService(ctx, "app", request)
		require.NoError(t, err)
	}
	reach := func(revision uint64) {
		t.Helper()
		_, err := owner.Client.WaitServices(ctx, []client.ServiceGoal{{Name: "app", Revision: revision}}, nil)
		require.NoError(t, err)
	}
	_, err := owner.Client.CreateSecret(ctx, "key", []byte("value"))
	require.NoError(t, err)
	put()
	reach(1)

	tab.Open(owner.URL + "/t/blue/services/app")
	tab.Click("Edit")
	tab.Click("Review changes")
	tab.WaitText("You have changed nothing")
	tab.Fill("Image", "shop:2")
	recipe.Environment["MODE"] = "safe"
	put()
	tab.Tolerate("409")
	tab.Click("Review changes")
	tab.WaitText("What changed meanwhile")
	tab.check("service-conflict")
	tab.Click("Review changes")
	tab.WaitText("1 line added, 1 removed")
	tab.check("service-review")
	tab.Click("Apply changes")
	tab.WaitText("is being updated to revision 3")
	reach(3)

	recipe.Image, recipe.Command = "shop:3", []string{"exit", "3"}
	put()
	tab.WaitText("Needs attention")
	tab.Click("Log")
	tab.WaitText("app-2 | started")
	tab.check("service-log")
	tab.Click("Revisions")
	tab.Click("Roll back to revision 3…")
	tab.WaitText("Data on volumes is not rolled back")
	tab.check("service-rollback")
	tab.Click("Roll back")
	tab.WaitText("ended with:")
	tab.Wait(`document.querySelector('#running').innerText.includes('shop:2')`)
	tab.check("service-rolled-back")
	tab.Click("Revisions")
	tab.WaitText("It failed")
	tab.check("service-revisions")
}
