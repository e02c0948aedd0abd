package web_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/web/webtest"
)

func TestPromotionAndDemotionAskFirst(t *testing.T) {
	c := webtest.NewPromotable(t)
	operator, second, third := c.AsOperator(), apiservertest.Machines[1], apiservertest.Machines[2]
	row := func() cluster.Controller {
		found, _ := state.Controllers.Get(c.Controller.View(), third)
		return found
	}
	operator.Get("/new/controller").Expect(t, http.StatusOK, "has 1 controller.", `value="`+second+`"`)
	operator.Post("/new/controller").Expect(t, http.StatusUnprocessableEntity, "tick at least one")
	operator.Post("/new/controller", "node", "third", "confirmed", "yes").Expect(t, http.StatusUnprocessableEntity, "choose again")
	operator.Post("/new/controller", "node", second, "node", third).Expect(t, http.StatusOK, "Promote 2 nodes?", "private key of the cluster")
	c.AsOwner(apiservertest.Blue).Post("/new/controller", "node", third, "confirmed", "yes").Expect(t, http.StatusForbidden)
	if row().Role != "" {
		t.Fatal("the node was promoted without an operator's confirmation")
	}
	operator.Post("/new/controller", "node", second, "node", third, "confirmed", "yes").
		Expect(t, http.StatusOK, "The promotion of second, third has begun.", "so that others can join its store")

	for machine := range 3 {
		c.PutVoter(machine)
	}
	operator.Post("/controllers/"+third+"/demote").Expect(t, http.StatusOK, "Demote third?", "disk stays sensitive")
	if row().Demote {
		t.Fatal("the controller was demoted without a confirmation")
	}
	c.PutVoter(1, func(c *cluster.Controller) { c.Down = time.Now() })
	operator.Post("/controllers/"+third+"/demote", "confirmed", "yes").Expect(t, http.StatusConflict, "quorum")
	c.PutVoter(1)
	operator.Post("/controllers/"+third+"/demote", "confirmed", "yes").Expect(t, http.StatusOK, "The demotion of third has begun.", ">demoting<")
}

func TestControllersInTrouble(t *testing.T) {
	c := webtest.NewPromotable(t)
	operator := c.AsOperator()
	c.PutVoter(0)
	c.PutVoter(1, func(c *cluster.Controller) {
		c.Report.Differing, c.Report.MissingImages = []string{"scheduler.placement"}, 17
	})
	c.PutVoter(2, func(c *cluster.Controller) { c.Down = time.Now().Add(-time.Hour) })
	operator.Get("/controllers").Expect(t, http.StatusOK, ">down<", "scheduler.placement", ">17<", c.AddressesOf(2).API)
	down := "/controllers/" + apiservertest.Machines[2]
	operator.Get("/").Expect(t, http.StatusOK, `href="`+down+`"`)
	checkPage(t, "operator", operator.Get(down).Expect(t, http.StatusOK, `id="reason"`, "Demote…"))

	c.SetQuorum(false)
	operator.Get("/controllers").Expect(t, http.StatusServiceUnavailable, "The cluster has no quorum", "data-live")
}
