package web

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
)

// nodeAction is something that an operator does to a node. The template node-confirm.html says what
// each one does to data.
type nodeAction struct {
	Name, Button string
	Dangerous    bool

	question, done string // in which NODE is the host name
	command        []string
	offered        func(api.Node) bool
	do             func(ctx context.Context, c *client.Client, id string) error
}

var nodeActions = []nodeAction{
	{
		Name:     "uncordon",
		Button:   "Uncordon",
		question: "Return NODE to service?",
		done:     "NODE is back in service.",
		command:  []string{"uncordon"},
		offered:  func(n api.Node) bool { return n.Evacuated },
		do:       func(ctx context.Context, c *client.Client, id string) error { return errorOf(c.RestoreNode(ctx, id)) },
	},
	{
		Name:     "evacuate",
		Button:   "Evacuate",
		question: "Evacuate NODE?",
		done:     "NODE is being evacuated.",
		command:  []string{"evacuate"},
		offered:  func(n api.Node) bool { return !n.Evacuated && n.State != cluster.NodeMissing },
		do: func(ctx context.Context, c *client.Client, id string) error {
			return errorOf(c.EvacuateNode(ctx, id, false))
		},
	},
	{
		Name:     "move",
		Button:   "Evacuate with data",
		question: "Evacuate NODE with its data?",
		done:     "NODE is being evacuated with its data.",
		command:  []string{"evacuate", "--with-data"},
		offered:  func(n api.Node) bool { return n.State != cluster.NodeMissing && (!n.WithData || len(n.Staying) > 0) },
		do: func(ctx context.Context, c *client.Client, id string) error {
			return errorOf(c.EvacuateNodeWithData(ctx, id, cluster.MoveOptions{}))
		},
	},
	{
		Name:      "discard",
		Button:    "Discard local data",
		Dangerous: true,
		question:  "Evacuate NODE and delete local data?",
		done:      "NODE is being evacuated, and local data is being deleted.",
		command:   []string{"evacuate", "--discard-data"},
		offered: func(n api.Node) bool {
			return slices.ContainsFunc(n.Staying, heldByLocalData) && !n.DiscardData && n.State != cluster.NodeMissing
		},
		do: func(ctx context.Context, c *client.Client, id string) error {
			return errorOf(c.EvacuateNodeDiscardingData(ctx, id))
		},
	},
	{
		Name:      "lost",
		Button:    "Mark as lost",
		Dangerous: true,
		question:  "Mark NODE as lost?",
		done:      "NODE is marked as lost.",
		command:   []string{"evacuate", "--lost"},
		offered:   func(n api.Node) bool { return n.State == cluster.NodeMissing },
		do: func(ctx context.Context, c *client.Client, id string) error {
			return errorOf(c.EvacuateNode(ctx, id, true))
		},
	},
	{
		Name:      "delete",
		Button:    "Delete",
		Dangerous: true,
		question:  "Delete NODE?",
		done:      "NODE was deleted.",
		command:   []string{"delete", "node"},
		offered:   func(n api.Node) bool { return n.State == cluster.NodeMissing && n.Instances == 0 },
		do:        func(ctx context.Context, c *client.Client, id string) error { return c.DeleteNode(ctx, id) },
	},
}

func errorOf(_ api.Node, err error) error { return err }

func offeredActions(n api.Node) []nodeAction {
	return slices.DeleteFunc(slices.Clone(nodeActions), func(a nodeAction) bool { return !a.offered(n) })
}

// nodeConfirmation is the data of node-confirm.html.
type nodeConfirmation struct {
	Node    nodeRow
	Action  nodeAction
	Doomed  []string // instances that have stayed because of local data
	Safe    []string // instances that stay even if that is discarded
	Volumes []string // that have their only copy on the node
}

// changeNode asks first. Its forms name the node by id, so a later node of the same name is safe.
func changeNode(r *request) (outcome, error) {
	i := slices.IndexFunc(nodeActions, func(a nodeAction) bool { return a.Name == r.PostForm.Get("do") })
	if i < 0 {
		return outcome{}, invalid("the form names no action; reload the node's page and try again")
	}
	action := nodeActions[i]
	node, err := r.Client.Node(r.Context(), r.PathValue("name"))
	if err != nil {
		return outcome{}, err
	}
	row := newNodeRow(node, node.ID)
	if same, err := r.Client.Node(r.Context(), node.Hostname); err == nil && same.ID == node.ID {
		row.Ref = node.Hostname
	}
	if !r.confirmed() {
		return r.confirmNodeAction(action, row)
	}
	result := outcome{to: row.Address(), notice: strings.Replace(action.done, "NODE", node.Hostname, 1)}
	if action.Name == "delete" {
		result.to = "/nodes"
	}
	return result, action.do(r.Context(), r.Client, node.ID)
}

func (r *request) confirmNodeAction(action nodeAction, node nodeRow) (outcome, error) {
	data := nodeConfirmation{Node: node, Action: action}
	for i, stay := range r.staying(node.Staying) {
		if heldByLocalData(node.Staying[i]) {
			data.Doomed = append(data.Doomed, stay.Name)
		} else {
			data.Safe = append(data.Safe, stay.Name)
		}
	}
	volumes, err := r.Client.Volumes(r.Context())
	volumes = slices.DeleteFunc(volumes, func(v api.Volume) bool { return v.Node != node.ID || v.Storage == cluster.StorageCeph })
	names := r.names(mapped(volumes, func(v api.Volume) string { return v.Tenant })...)
	data.Volumes = mapped(volumes, func(v api.Volume) string { return named(v.Tenant, names) + "/" + cmp.Or(v.Name, v.ID) })
	return outcome{show: &page{
		template: "node-confirm.html",
		Title:    strings.Replace(action.question, "NODE", node.Hostname, 1),
		Crumbs:   nodeCrumbs,
		Command:  r.command(append(slices.Clone(action.command), node.Ref)...),
		Data:     data,
	}}, err
}
