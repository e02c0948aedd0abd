package nouns

import (
	"fmt"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
)

// Controllers are the machines that run a controller, a scheduler and a member of the store.
var Controllers = Noun[api.Controller]{
	Plural:   "controllers",
	Name:     func(c api.Controller) string { return c.Name },
	Columns:  "name, role, state, address, version, missing images, differing, reason",
	Details:  "name, role, state, since, address, version, missing images, differing, id, reason",
	Optional: "since, differing, reason",
	Values: map[string]func(api.Controller) string{
		"state":  controllerState,
		"reason": func(c api.Controller) string { return reasonOr(c.Waiting, c.Attention) },
	},
	List: (*client.Client).Controllers,
	Get:  (*client.Client).Controller,

	Attention: func(c api.Controller) *cluster.Concern { return c.Attention },
}

func controllerState(c api.Controller) string {
	switch {
	case c.Failed:
		return "failed"
	case c.Demoting || c.Role == cluster.ControllerRemoved:
		return "demoting"
	case c.Role == cluster.ControllerPromoting:
		return "starting"
	case c.Attention != nil && c.Attention.Cause == cluster.CauseOutdated:
		return "outdated"
	case !c.Up:
		return "down"
	case c.Leader:
		return "leading"
	}
	return "up"
}

// AfterPromotion returns the warnings and the summary that `ciao promote node` prints.
func AfterPromotion(all []api.Controller, nodes []api.Node) []string {
	var lines, old []string
	for _, c := range all {
		if c.Standby {
			lines = append(lines, fmt.Sprintf("%s is a learner without a vote; %s.", c.Name, c.Waiting))
		}
	}
	for _, n := range nodes {
		if n.OneController {
			old = append(old, n.Hostname)
		}
	}
	if len(old) > 0 && len(all) > 1 {
		lines = append(lines, "warning: these nodes are too old to learn of other controllers, and are cut off whenever another one leads; upgrade them: "+
			strings.Join(old, ", "))
	}
	return append(lines, tolerance(all))
}

// AfterDemotion is AfterPromotion for a demotion.
func AfterDemotion(all []api.Controller) (lines []string) {
	for _, c := range all {
		if c.Role == cluster.ControllerRemoved {
			lines = append(lines, fmt.Sprintf("warning: %s keeps the CA's key and a copy of the store until its node connects and erases them; "+
				"if it is lost or stolen, run `ciao revoke node %[1]s`, `ciao evacuate --lost --restore %[1]s`, and then `ciao delete node %[1]s`", c.Name))
		}
	}
	return append(lines, tolerance(all))
}

// tolerance says how many voters the cluster can lose.
func tolerance(all []api.Controller) string {
	voters := 0
	var down []string
	for _, c := range all {
		if c.Role == cluster.ControllerVoter {
			if voters++; !c.Up {
				down = append(down, c.Name)
			}
		}
	}
	switch {
	case len(down) > 0:
		return fmt.Sprintf("warning: only %d of %d voters are up; bring back or demote %s", voters-len(down), voters, strings.Join(down, ", "))
	case voters == 1:
		return "One controller votes, and the cluster depends on it."
	case voters == 2:
		return "warning: two controllers vote, and the loss of either stops the API; promote another node, or demote one more"
	}
	return fmt.Sprintf("%d controllers vote; the cluster can lose %d of them.", voters, (voters-1)/2)
}
