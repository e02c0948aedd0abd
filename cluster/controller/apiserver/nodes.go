package apiserver

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
)

type listNodes struct {
	Page
	Role  string   `query:"role" enum:"compute,network" doc:"only nodes with this role"`
	Label []string `query:"label,explode" maxItems:"16" doc:"KEY=VALUE, or KEY for the empty value; all of these"`
}

type evacuateNode struct {
	Named
	Matching
	Lost        bool `query:"lost" doc:"the node will not return: start its instances elsewhere without confirmation that they have stopped"`
	DiscardData bool `query:"discard_data" doc:"also move instances with local data, and delete it: root disks of VMs, VOLUME directories of containers"`
	Restore     bool `query:"restore" doc:"with lost: roll the node's data back to the latest backups, on other nodes"`

	WithData  bool   `query:"with_data" doc:"also move local data to other nodes: disks, VOLUME directories, volumes and snapshots; a repeated request retries failed moves"`
	Bandwidth int64  `query:"bandwidth" minimum:"0" doc:"with with_data: bytes per second of each move"`
	MaxPause  string `query:"max_pause" maxLength:"32" doc:"with with_data: how long the last pass of a move may take, such as 1m; default 30s"`
}

type revokeNode struct {
	Named
	Matching
	Force bool `query:"force" doc:"also if it is connected"`
}

func (s *Server) registerNodes(to audiences) {
	const tag = "nodes"
	cases := s.config.Controller
	handle(s, to.operators, operation("list-nodes", http.MethodGet, "/nodes", "List the nodes (operator)", tag), s.listNodes)
	handleThing(s, to.operators, operation("get-node", http.MethodGet, "/nodes/{ref}", "Show a node (operator)", tag),
		func(ctx context.Context, in *struct{ Named }) (cluster.Node, error) { return cases.Node(ctx, in.Ref) }, s.nodeOf)
	handleThing(s, to.operators, action("evacuate-node", "/nodes/{ref}/evacuate", "Move instances off a node, and place no new ones on it (operator)", tag), s.evacuateNode, s.nodeOf)
	handleThing(s, to.operators, action("restore-node", "/nodes/{ref}/restore", "Let an evacuated node take instances again (operator)", tag),
		func(ctx context.Context, in *changeOfCluster) (cluster.Node, error) {
			return cases.RestoreNode(ctx, in.Ref, in.match()...)
		}, s.nodeOf)
	handleThing(s, to.operators, action("revoke-node", "/nodes/{ref}/revoke", "Lock a node out for good (operator)", tag),
		func(ctx context.Context, in *revokeNode) (cluster.Node, error) {
			return cases.RevokeNode(ctx, in.Ref, in.Force, in.match()...)
		}, s.nodeOf)
	handleEmpty(s, to.operators, operation("delete-node", http.MethodDelete, "/nodes/{ref}", "Delete a node that is disconnected and empty (operator)", tag),
		func(ctx context.Context, in *changeOfCluster) error {
			node, _ := cases.Node(ctx, in.Ref) // DeleteNode reports the error
			count := s.countDeletions(state.ByNode, node.ID)
			return tellPurged(ctx, "node", count, cases.DeleteNode(ctx, in.Ref, in.match()...))
		})
	handle(s, to.tenants, operation("list-cncis", http.MethodGet, "/cncis", "List the CNCIs of the tenant's subnets", "cncis"), listing(cases.CNCIs, cnciOf))
	handle(s, to.tenants, operation("get-cnci", http.MethodGet, "/cncis/{ref}", "Show a CNCI", "cncis"), s.getCNCI)
}

// evacuateNode tells the audit log which instances were on the node, if their data may be lost.
func (s *Server) evacuateNode(ctx context.Context, in *evacuateNode) (node cluster.Node, err error) {
	cases, c := s.config.Controller, callOf(ctx)
	var hosted []cluster.Instance
	if in.Lost || in.DiscardData {
		c.options = "--discard-data"
		if in.Lost {
			c.options = "--lost"
		}
		if in.Restore {
			c.options += " --restore"
		}
		if node, err = cases.Node(ctx, in.Ref); err != nil {
			return node, err
		}
		var filter usecase.InstanceFilter
		filter.Node = node.ID
		if hosted, _, err = cases.Instances(ctx, usecase.Operator, filter); err != nil {
			return node, err
		}
	}
	how := usecase.Evacuation{Lost: in.Lost, DiscardData: in.DiscardData, Restore: in.Restore, WithData: in.WithData}
	if how.Options.Bandwidth = in.Bandwidth; in.WithData {
		c.options = strings.TrimSpace(c.options + " --with-data")
	}
	if err := how.Options.MaxPause.UnmarshalText([]byte(cmp.Or(in.MaxPause, "0s"))); err != nil {
		return node, fmt.Errorf("%w: max_pause: %w", cluster.ErrInvalid, err)
	}
	if node, err = cases.Evacuate(ctx, in.Ref, how, in.match()...); err == nil {
		c.destroyedInstances(hosted)
	}
	return node, err
}

func (s *Server) listNodes(ctx context.Context, in *listNodes) (api.List[api.Node], error) {
	wanted, err := labels(in.Label)
	if err != nil {
		return api.List[api.Node]{}, err
	}
	found, err := s.config.Controller.Nodes(ctx)
	found = slices.DeleteFunc(found, func(n cluster.Node) bool {
		return in.Role != "" && !slices.Contains(n.Roles, cluster.NodeRole(in.Role)) || !cluster.Labelled(n.Labels, wanted)
	})
	found, next := usecase.Paged(found, usecase.Page(in.Page), func(n cluster.Node) string { return n.ID })
	return api.List[api.Node]{Items: each(found, s.nodeOf), Next: next}, err
}

func (s *Server) getCNCI(ctx context.Context, in *ofTenant) (api.CNCI, error) {
	found, err := s.config.Controller.CNCI(ctx, scopeOf(ctx), in.Ref)
	return cnciOf(found), err
}
