package apiserver

import (
	"context"
	"fmt"
	"net/http"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller"
)

// Chosen is the part of an input that chooses instances.
type Chosen struct {
	State    string   `query:"state" enum:"pending,scheduled,starting,active,stopping,stopped,exited,failed,missing,deleting"`
	Workload string   `query:"workload" maxLength:"64" doc:"id or name"`
	Node     string   `query:"node" maxLength:"64" doc:"id"`
	Label    []string `query:"label,explode" maxItems:"16" doc:"KEY=VALUE, or KEY for the empty value; all of these"`
}

type listInstances struct {
	ForTenant
	Page
	Chosen
}

type deleteInstances struct {
	ForTenant
	Chosen
}

func (s *Server) registerInstances(to audiences) {
	const tag = "instances"
	cases := s.config.Controller
	handle(s, to.owners, operation("create-instances", http.MethodPost, "/instances", "Create instances of a workload, all or none", tag), s.createInstances)
	s.registerDryRun(to)
	handle(s, to.tenants, operation("list-instances", http.MethodGet, "/instances", "List instances", tag), s.listInstances)
	// owners: "all" must never mean everybody's by omission
	handle(s, to.owners, operation("delete-instances", http.MethodDelete, "/instances", "Delete all matching instances", tag), s.deleteInstances)
	handle(s, to.tenants, operation("list-usage", http.MethodGet, "/usage", "List the resource usage of active instances", tag), listing(cases.InstanceUsages, usageOf))
	handleThing(s, to.tenants, operation("get-instance", http.MethodGet, "/instances/{ref}", "Show an instance", tag), finding(cases.Instance), s.instanceOf)
	handleThing(s, to.tenants, operation("delete-instance", http.MethodDelete, "/instances/{ref}", "Delete an instance", tag), changing(cases.DeleteInstance), s.instanceOf)
	handle(s, to.tenants, operation("list-traces", http.MethodGet, "/instances/{ref}/traces", "List traces of the latest commands to an instance, oldest first", tag), s.listTraces)
	handleThing(s, to.tenants, action("start-instance", "/instances/{ref}/start", "Start a stopped, exited or failed instance", tag), changing(cases.StartInstance), s.instanceOf)
	handleThing(s, to.tenants, action("stop-instance", "/instances/{ref}/stop", "Stop an instance; its name, addresses and disk are kept", tag), changing(cases.StopInstance), s.instanceOf)
}

func (s *Server) listTraces(ctx context.Context, in *ofTenant) (api.List[api.Trace], error) {
	found, err := s.config.Controller.Traces(ctx, scopeOf(ctx), in.Ref)
	return api.List[api.Trace]{Items: list(found)}, err
}

func (s *Server) createInstances(ctx context.Context, in *creation[api.CreateInstances]) (api.List[api.Instance], error) {
	created, err := s.config.Controller.CreateInstances(ctx, scopeOf(ctx), instanceRequestOf(in.Body))
	return api.List[api.Instance]{Items: each(created, s.instanceOf)}, err
}

func instanceRequestOf(body api.CreateInstances) controller.InstanceRequest {
	return controller.InstanceRequest{
		Workload:    body.Workload,
		Count:       body.Count,
		Name:        body.Name,
		Labels:      body.Labels,
		SSHKeys:     body.SSHKeys,
		SSHKeyNames: body.SSHKeyNames,
		Volumes:     each(body.Volumes, attachmentOf),
	}
}

func (s *Server) listInstances(ctx context.Context, in *listInstances) (api.List[api.Instance], error) {
	filter, err := s.filter(ctx, in.Chosen)
	if err != nil {
		return api.List[api.Instance]{}, err
	}
	filter.Page = controller.Page(in.Page)
	found, next, err := s.config.Controller.Instances(ctx, scopeOf(ctx), filter)
	return api.List[api.Instance]{Items: each(found, s.instanceOf), Next: next}, err
}

func (s *Server) deleteInstances(ctx context.Context, in *deleteInstances) (api.Deleted, error) {
	filter, err := s.filter(ctx, in.Chosen)
	if err != nil {
		return api.Deleted{}, err
	}
	count, err := s.config.Controller.DeleteInstances(ctx, scopeOf(ctx), filter)
	return api.Deleted{Count: count}, err
}

func (s *Server) filter(ctx context.Context, in Chosen) (filter controller.InstanceFilter, err error) {
	filter = controller.InstanceFilter{State: cluster.State(in.State), Node: in.Node}
	if in.Workload != "" {
		workload, err := s.config.Controller.Workload(ctx, scopeOf(ctx), in.Workload)
		if err != nil {
			return filter, err
		}
		filter.Workload = workload.ID
	}
	filter.Labels, err = labels(in.Label)
	return filter, err
}

func labels(texts []string) (map[string]string, error) {
	if len(texts) == 0 {
		return nil, nil
	}
	chosen := make(map[string]string, len(texts))
	for _, text := range texts {
		key, value, _ := strings.Cut(text, "=")
		if key == "" {
			return nil, fmt.Errorf("label %q: %w: it must be KEY=VALUE", text, cluster.ErrInvalid)
		}
		chosen[key] = value
	}
	return chosen, nil
}
