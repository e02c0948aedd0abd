package web_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/web/webtest"
)

func TestNodeActionsAskFirst(t *testing.T) {
	c := webtest.New(t)
	operator := c.AsOperator()
	evacuated := func() bool {
		node, err := operator.Client.Node(t.Context(), "simulated")
		if err != nil {
			t.Fatal(err)
		}
		return node.Evacuated
	}
	for action, says := range map[string]string{
		"evacuate": "outside volumes are deleted",
		"move":     "VMs migrate live",
		"discard":  "root disks of VMs",
		"lost":     "may run twice",
		"uncordon": "No data is deleted",
		"delete":   "Nothing on the machine is deleted",
	} {
		operator.Post("/nodes/simulated", "do", action).Expect(t, http.StatusOK, says)
	}
	c.AsOwner(apiservertest.Blue).Post("/nodes/simulated", "do", "evacuate", "confirmed", "yes").Expect(t, http.StatusForbidden)
	operator.Post("/nodes/simulated", "do", "lost", "confirmed", "yes").Expect(t, http.StatusConflict, "it is connected")
	if evacuated() {
		t.Fatal("the node was evacuated without an operator's confirmation")
	}
	operator.Post("/nodes/simulated", "do", "evacuate", "confirmed", "yes").Expect(t, http.StatusOK, "It is evacuated.", "Uncordon…")
	operator.Post("/nodes/simulated", "do", "uncordon", "confirmed", "yes").Expect(t, http.StatusOK, "back in service")
	if evacuated() {
		t.Error("the node was not uncordoned")
	}
}

func TestHeartbeatsDoNotChangeTheNodeList(t *testing.T) {
	c := webtest.New(t)
	operator := c.AsOperator()
	before := operator.Get("/nodes").Expect(t, http.StatusOK, `href="/nodes/simulated"`)
	first, err := operator.Client.Node(t.Context(), "simulated")
	for now := first; err == nil && now.Seen.Equal(first.Seen); {
		now, err = operator.Client.Node(t.Context(), "simulated")
	}
	if after := operator.Get("/nodes"); err != nil || after.HTML != before.HTML {
		t.Errorf("%v; the page changed from\n%s\nto\n%s", err, before.HTML, after.HTML)
	}
}

func TestJoinTokenIsShownOnce(t *testing.T) {
	operator := webtest.New(t).AsOperator()
	operator.Post("/new/node", "valid", "0s").Expect(t, http.StatusUnprocessableEntity, "a time such as 1h")
	operator.Post("/new/node", "valid", "168h").Expect(t, http.StatusOK, "sudo ciao join ")
	tokens, err := operator.Client.Tokens(t.Context())
	if err != nil || len(tokens) != 1 {
		t.Fatal(tokens, err)
	}
	if page := operator.Get("/new/node").Expect(t, http.StatusOK, tokens[0].ID); strings.Contains(page.HTML, "sudo ciao join") {
		t.Error("the token is shown again")
	}
	if page := operator.Post("/tokens/"+tokens[0].ID+"/delete").Expect(t, http.StatusOK); strings.Contains(page.HTML, tokens[0].ID) {
		t.Error("the token was not deleted")
	}
}

func TestChartsFollowThePeriodOfTheAddress(t *testing.T) {
	c := webtest.New(t).Fill()
	blue := c.AsOwner(apiservertest.Blue)
	blue.Get("/t/blue/").Expect(t, http.StatusOK, "quota 8 vCPUs", `aria-current="true">Hour`)
	blue.Get("/t/blue/instances/analytics?period=day").Expect(t, http.StatusOK, "requested 2 vCPUs", "−24 h", "No usage recorded in the last day")
}
