package web

import (
	"cmp"
	"strconv"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

func (s *Site) nodeRoutes() {
	s.page("/nodes", listNodes)
	s.page("/nodes/{name}", showNode)
	s.action("/nodes/{name}", changeNode, nil)
	s.page("/new/node", addMachine)
	s.action("/new/node", createJoinToken, addMachine)
	s.action("/tokens/{id}/delete", deleteJoinToken, addMachine)
}

var nodeCrumbs = []link{{Title: "Nodes", Path: "/nodes"}}

// nodeRow is a node with its allocation.
type nodeRow struct {
	api.Node
	Ref    string // its host name, or its id if another node has the same name
	Meters []gauge
}

func newNodeRow(n api.Node, ref string) nodeRow {
	return nodeRow{Node: n, Ref: ref, Meters: []gauge{
		newGauge("vCPUs", n.VCPUsAllocated, n.VCPUsLimit, decimal),
		newGauge("Memory", float64(n.MemoryMiBAllocated), float64(n.MemoryMiBLimit), mibOf),
		newGauge("Disk", float64(n.DiskMiBAllocated), float64(n.DiskMiBLimit), mibOf),
	}}
}

// Address is that of the node's page.
func (n nodeRow) Address() string { return pathIn("", "nodes", n.Ref) }

// Missing reports whether the node is not connected.
func (n nodeRow) Missing() bool { return n.State == cluster.NodeMissing }

// Status explains a state other than ready. Only that of a missing node has a time, so heartbeats
// do not change a page.
func (n nodeRow) Status() string {
	switch staying := cluster.StayingInstances(n.Staying); {
	case n.Missing():
		return "last seen " + ago(n.Seen)
	case n.Remaining.Items > 0:
		return "evacuating: " + nouns.Emptying(n.Node)
	case n.Evacuated && n.Instances > staying:
		return "evacuating: " + count(n.Instances-staying, "instance") + " still to move"
	case len(n.Staying) > staying:
		return "evacuated, except for data that cannot move"
	case n.Evacuated && len(n.Staying) > 0:
		return "evacuated, except for " + count(len(n.Staying), "instance") + " that cannot move"
	case n.Evacuated:
		return "evacuated"
	}
	return n.Reason
}

// Note is Status, or else the concern of a node that is ready.
func (n nodeRow) Note() string { return cmp.Or(n.Status(), n.Attention.Text()) }

type nodesData struct {
	Rows  []nodeRow
	Pager pager
	Any   bool
}

func listNodes(r *request) (page, error) {
	all, err := r.Client.Nodes(r.Context(), "")
	if err != nil {
		return page{}, err
	}
	uses := map[string]int{}
	for _, n := range all {
		uses[strings.ToLower(n.Hostname)]++
	}
	found, pager, err := pageOf(r, nouns.Nodes, all)
	rows := mapped(found, func(n api.Node) nodeRow {
		if uses[strings.ToLower(n.Hostname)] > 1 || n.Hostname == "" {
			return newNodeRow(n, n.ID)
		}
		return newNodeRow(n, n.Hostname)
	})
	return page{
		template: "nodes.html",
		Title:    "Nodes",
		Command:  r.listCommand(pager, "nodes"),
		Data:     nodesData{Rows: rows, Pager: pager, Any: len(all) > 0},
		watch:    []string{api.ChangeNode, api.ChangeInstance},
	}, err
}

type nodeData struct {
	Node      nodeRow
	Actions   []nodeAction
	Usage     usageCharts
	Staying   []stayRow
	Unlisted  int // further instances that stay
	Moves     []nodeMove
	Instances []instanceRow
	Pager     pager
	Events    []eventRow
}

func showNode(r *request) (page, error) {
	ctx := r.Context()
	node, err := r.Client.Node(ctx, r.PathValue("name"))
	if err != nil {
		return page{}, err
	}
	data := nodeData{Node: newNodeRow(node, r.PathValue("name")), Actions: offeredActions(node)}
	limits := usageLimits{"capacity", node.VCPUs, float64(node.MemoryMiB)}
	if data.Usage, err = r.usageCharts(historyOf(r.Client.NodeHistory, node.ID), limits, !data.Node.Missing()); err != nil {
		return page{}, err
	}
	query := client.Query{Sort: r.text("sort"), Offset: r.offset(), Limit: pageSize}
	found, err := r.Client.SearchInstances(ctx, client.InstanceFilter{Node: node.ID}, query)
	if err != nil {
		return page{}, err
	}
	data.Instances, data.Pager = r.instanceRows(found.Items), r.pager(len(found.Items), found.Total)
	data.Staying = r.staying(node.Staying[:min(len(node.Staying), pageSize)])
	data.Unlisted = len(node.Staying) - len(data.Staying)
	if data.Moves, err = r.movesOf(node.ID); err != nil {
		return page{}, err
	}
	events, err := r.Client.LatestEvents(ctx, client.EventFilter{Node: node.ID}, "", "", maxRecentEvents)
	data.Events = r.eventRows(events.Items)
	return page{
		template: "node.html",
		Title:    node.Hostname,
		Crumbs:   nodeCrumbs,
		Command:  r.command("show", "node", data.Node.Ref),
		Data:     data,
		watch:    []string{api.ChangeNode, api.ChangeInstance, api.ChangeEvent, api.ChangeMove},
	}, err
}

type stayRow struct{ Name, Text, Address string }

// staying describes what an evacuation leaves on a node.
func (r *request) staying(stays []cluster.Stay) []stayRow {
	names := r.names(mapped(stays, func(s cluster.Stay) string { return s.Tenant })...)
	return mapped(stays, func(s cluster.Stay) stayRow {
		tenant := named(s.Tenant, names)
		return stayRow{Name: tenant + "/" + s.Name, Text: plainStay(s), Address: pathIn(tenant, cmp.Or(s.Noun, "instance")+"s", s.Name)}
	})
}

// nodeCount matches the counts of nodes in the reason of a stay with cluster.CauseNoNode.
var nodeCount = lazyregexp.New(`[:,] \d+ `)

// plainStay rewords the reason why an instance stays on an evacuated node.
func plainStay(s cluster.Stay) string {
	switch s.Cause {
	case cluster.CauseLocalVolume:
		volume := "the local volume `" + s.Volume + "`"
		if cluster.ValidID(s.Volume) {
			volume = "an unnamed local volume"
		}
		return "it needs " + volume + ", which is stored on this node; `ciao evacuate --with-data` moves both"
	case cluster.CauseNoNode:
		return withNodeCounts(s.Reason)
	}
	return s.Reason
}

func withNodeCounts(reason string) string {
	return nodeCount.ReplaceAllStringFunc(reason, func(part string) string {
		n, _ := strconv.Atoi(strings.Trim(part, ":, ")) // digits
		return part[:2] + count(n, "node") + " "
	})
}

// heldByLocalData reports whether an instance stays only until local data is discarded.
func heldByLocalData(s cluster.Stay) bool { return s.Why() == cluster.CauseLocalData }
