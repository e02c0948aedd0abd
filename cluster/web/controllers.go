package web

import (
	"cmp"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/sorting"
)

var controllerPages = pagesOf(nouns.Controllers, nounPages{
	word:        "controller",
	clusterOnly: true,
	create:      "Promote nodes",
	creation:    "promote-nodes",
}, itemHooks[api.Controller]{
	buttons: controllerButtons,
})

func (s *Site) controllerRoutes() {
	controllerPages.register(s)
	s.page("/new/controller", promotionForm)
	s.action("/new/controller", promoteNodes, promotionForm)
	s.action("/controllers/{ref}/demote", demoteController, controllerPages.detail)
}

func controllerButtons(_ *request, c api.Controller) (buttons []button) {
	if c.Since.IsZero() { // a lone controller, which has never taken a role
		return nil
	}
	if c.Failed && !c.Demoting {
		buttons = append(buttons, button{Label: "Promote again", Path: "/new/controller?node=" + c.ID, operation: "promote-nodes"})
	}
	if c.Failed || !c.Demoting {
		demote := pathIn("", "controllers", c.ID, "demote")
		buttons = append(buttons, button{Label: "Demote…", Path: demote, Post: true, Class: "danger", operation: "demote-controller"})
	}
	return buttons
}

// promotionData is the data of new-controller.html.
type promotionData struct {
	Controllers int
	Nodes       []api.Node // that can be chosen
}

func promotionForm(r *request) (page, error) {
	controllers, err := r.Client.Controllers(r.Context())
	if err != nil {
		return page{}, err
	}
	nodes, err := r.Client.Nodes(r.Context(), "")
	if err != nil {
		return page{}, err
	}
	controllers = slices.DeleteFunc(controllers, func(c api.Controller) bool { return c.Failed && !c.Demoting })
	nodes = slices.DeleteFunc(nodes, func(n api.Node) bool {
		return n.State == cluster.NodeMissing || slices.ContainsFunc(controllers, func(c api.Controller) bool { return c.ID == n.ID })
	})
	sorting.Sort(nodes, nouns.ByName(nodeName))
	names := mapped(r.chosen(nodes), nodeName)
	if len(names) == 0 {
		names = []string{"NODE"}
	}
	data := promotionData{Controllers: len(controllers), Nodes: nodes}
	return controllerPages.newForm(r, "Promote nodes", r.command(append([]string{"promote", "node"}, names...)...), data)
}

func nodeName(n api.Node) string { return cmp.Or(n.Hostname, n.ID) }

// chosen returns the nodes that the form names. It has their ids, so that the CA's key never goes
// to a later node of the same name.
func (r *request) chosen(nodes []api.Node) []api.Node {
	return slices.DeleteFunc(slices.Clone(nodes), func(n api.Node) bool { return !slices.Contains(r.Values("node"), n.ID) })
}

func promoteNodes(r *request) (outcome, error) {
	ids := r.Values("node")
	nodes, err := r.Client.Nodes(r.Context(), "")
	if err != nil {
		return outcome{}, err
	}
	names := mapped(r.chosen(nodes), nodeName)
	switch {
	case len(ids) == 0:
		return outcome{}, invalid("no node is chosen; tick at least one")
	case len(names) != len(ids):
		return outcome{}, invalid("a chosen node is no longer in the cluster, so nothing was done; choose again")
	case !r.confirmed():
		return r.confirm(confirmation{
			Title: "Promote " + count(len(names), "node") + "?",
			Text: "A promoted machine gets the private key of the cluster's CA, and a copy of the store with all tenants' secrets and images. " +
				"Whoever is root there, or reads its disk, controls the cluster. " +
				"The disk stays sensitive after a demotion. " +
				"At the first promotion, the present controller restarts once; instances keep running.",
			Items:   names,
			Button:  "Promote",
			Cancel:  "/controllers",
			Command: r.command(append([]string{"promote", "node"}, names...)...),
		})
	}
	_, err = r.Client.Promote(r.Context(), ids...)
	return outcome{to: "/controllers", notice: "The promotion of " + strings.Join(names, ", ") + " has begun."}, err
}

func demoteController(r *request) (outcome, error) {
	c, err := controllerPages.get(r)
	if err != nil {
		return outcome{}, err
	}
	name := controllerPages.untyped.Name(c)
	if !r.confirmed() {
		return r.confirm(confirmation{
			Title: "Demote " + name + "?",
			Text: "The machine stays a node, and its instances keep running. Its controller, scheduler and web UI stop, " +
				"and it erases the CA's key, its copy of the store and its uploaded images. A machine that is down erases them when it returns. " +
				"Its disk stays sensitive, because erased files can be recovered. " +
				"With fewer than three voters, the cluster does not survive the loss of one.",
			Button:  "Demote",
			Cancel:  "/controllers",
			Command: r.command("demote", "node", name),
		})
	}
	return outcome{to: "/controllers", notice: "The demotion of " + name + " has begun."}, r.Client.Demote(r.Context(), c.ID)
}
