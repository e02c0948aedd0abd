package nouns_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
)

func TestOutcomesOfPromotionsAndDemotions(t *testing.T) {
	voter := api.Controller{Role: cluster.ControllerVoter, Up: true}
	down := api.Controller{Name: "first", Role: cluster.ControllerVoter}
	learner := api.Controller{Name: "second", Role: cluster.ControllerLearner, Standby: true, Waiting: "promote another node"}
	removed := api.Controller{Name: "third", Role: cluster.ControllerRemoved}
	nodes := []api.Node{{Hostname: "new"}, {Hostname: "old", OneController: true}}
	for _, test := range []struct{ got, want []string }{
		{nouns.AfterPromotion([]api.Controller{voter, voter, voter}, nodes[:1]), []string{"can lose 1"}},
		{nouns.AfterPromotion([]api.Controller{voter, learner}, nodes), []string{"second is a learner", "upgrade them: old", "depends on it"}},
		{nouns.AfterPromotion([]api.Controller{down, voter, voter}, nil), []string{"only 2 of 3 voters are up; bring back or demote first"}},
		{nouns.AfterDemotion([]api.Controller{voter, voter, removed}), []string{"third keeps the CA's key", "warning: two controllers"}},
	} {
		if !slices.EqualFunc(test.got, test.want, strings.Contains) {
			t.Errorf("got %q, want %q", test.got, test.want)
		}
	}
}
