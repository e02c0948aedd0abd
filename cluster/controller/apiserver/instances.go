package apiserver

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/status/search"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
)

// Chosen is the part of an input that selects instances.
type Chosen struct {
	State    string   `query:"state" maxLength:"256" doc:"one or more, separated by commas, of pending, scheduled, starting, active, stopping, stopped, exited, failed, missing and deleting"`
	Workload string   `query:"workload" maxLength:"64" doc:"id or name"`
	Node     string   `query:"node" maxLength:"64" doc:"id"`
	Label    []string `query:"label,explode" maxItems:"16" doc:"KEY=VALUE, or KEY for the empty value; all of these"`
	Search   string   `query:"search" maxLength:"256" doc:"words that must each occur, in any case, in the name, workload, a label (KEY=VALUE), an address or the id; a word needs 6 characters to match an id, and a colon to match an IPv6 address"`
	Service  string   `query:"service" maxLength:"64" doc:"only the instances of this service: id or name"`
	Job      string   `query:"job" maxLength:"64" doc:"only the instances of this job: id or name"`
}

type listInstances struct {
	ForTenant
	Page
	Chosen
	Sort   string `query:"sort" maxLength:"64" doc:"name, state, workload, age, address, tenant or node; a leading - reverses the order. The default is name with search or offset, and otherwise the order of ids"`
	Offset int    `query:"offset" minimum:"0" maximum:"1000000000" doc:"number of items to skip"`
}

type deleteInstances struct {
	ForTenant
	Chosen
	Purging
}

type labelInstance struct {
	ForTenant
	Named
	Matching
	Body api.LabelInstance
}

func (s *Server) registerInstances(to audiences) {
	const tag = "instances"
	cases := s.config.Controller
	handle(s, to.oneTenant, operation("create-instances", http.MethodPost, "/instances", "Create instances of a workload, all or none", tag), s.createInstances)
	s.registerPlans(to)
	s.registerExplanations(to)
	s.registerSizes(to)
	handle(s, to.tenants, operation("list-instances", http.MethodGet, "/instances", "List instances", tag), s.listInstances)
	handle(s, to.tenants, operation("get-summary", http.MethodGet, "/summary", "Count instances by state and by tenant", tag), s.summary)
	// This needs a tenant, so that omitting it never deletes the instances of all tenants.
	handle(s, to.oneTenant, operation("delete-instances", http.MethodDelete, "/instances", "Delete all matching instances", tag), s.deleteInstances)
	handle(s, to.tenants, operation("list-usage", http.MethodGet, "/usage", "List the resource usage of active instances", tag), listing(cases.InstanceUsages, usageOf))
	handleThing(s, to.tenants, operation("get-instance", http.MethodGet, "/instances/{ref}", "Show an instance", tag), finding(cases.Instance), s.instanceDetails)
	handleThing(s, to.tenants, operation("delete-instance", http.MethodDelete, "/instances/{ref}", "Delete an instance", tag), s.deleteInstance, s.instanceOf)
	handle(s, to.tenants, operation("list-traces", http.MethodGet, "/instances/{ref}/traces", "List traces of the latest commands to an instance, oldest first", tag), s.listTraces)
	handleThing(s, to.tenants, action("start-instance", "/instances/{ref}/start", "Start a stopped, exited or failed instance", tag), changing(cases.StartInstance), s.instanceOf)
	handleThing(s, to.tenants, action("stop-instance", "/instances/{ref}/stop", "Stop an instance; its name, addresses and disk are kept", tag),
		s.stopInstance, s.instanceOf)
	handleThing(s, to.tenants, action("label-instance", "/instances/{ref}/label", "Set and remove labels of an instance that belongs to no service or job", tag),
		s.labelInstance, s.instanceOf)
	s.registerContainers(to)
}

// instanceDetails adds the fields that are too large for lists and watches.
func (s *Server) instanceDetails(i cluster.Instance) api.Instance {
	shown := s.instanceOf(i)
	shown.Environment, shown.SSHKeys, shown.SSHKeyNames = s.config.Controller.CreatedWith(i)
	return shown
}

func (s *Server) labelInstance(ctx context.Context, in *labelInstance) (cluster.Instance, error) {
	return s.config.Controller.LabelInstance(ctx, scopeOf(ctx), in.Ref, usecase.LabelChange(in.Body), in.match()...)
}

func (s *Server) listTraces(ctx context.Context, in *ofTenant) (api.List[api.Trace], error) {
	found, err := s.config.Controller.Traces(ctx, scopeOf(ctx), in.Ref)
	return api.List[api.Trace]{Items: list(found)}, err
}

func (s *Server) createInstances(ctx context.Context, in *creation[api.CreateInstances]) (api.List[api.Instance], error) {
	if in.Body.From != "" {
		return s.restoreInstance(ctx, in.Body)
	}
	created, err := s.config.Controller.CreateInstances(ctx, scopeOf(ctx), instanceRequestOf(in.Body))
	return api.List[api.Instance]{Items: each(created, s.instanceOf)}, err
}

func instanceRequestOf(body api.CreateInstances) usecase.InstanceRequest {
	return usecase.InstanceRequest{
		Workload:    body.Workload,
		Count:       body.Count,
		Name:        body.Name,
		Labels:      body.Labels,
		Environment: body.Environment,
		SSHKeys:     body.SSHKeys,
		SSHKeyNames: body.SSHKeyNames,
		Volumes:     each(body.Volumes, attachmentOf),
		Network:     body.Network,
		DNSName:     body.DNSName,
	}
}

func (s *Server) listInstances(ctx context.Context, in *listInstances) (api.List[api.Instance], error) {
	filter, err := s.filter(ctx, in.Chosen)
	if err != nil {
		return api.List[api.Instance]{}, err
	}
	if in.Search != "" || in.Sort != "" || in.Offset > 0 {
		return s.searchInstances(ctx, in, filter.Filter)
	}
	filter.Page = usecase.Page(in.Page)
	found, next, err := s.config.Controller.Instances(ctx, scopeOf(ctx), filter)
	return api.List[api.Instance]{Items: each(found, s.instanceOf), Next: next}, err
}

// ownerID returns the id of a service or job, or nothing for an empty reference.
func ownerID[T any](ctx context.Context, s *Server, noun *state.Owned[T], ref string) (string, error) {
	if ref == "" {
		return "", nil
	}
	row, err := usecase.FindRow(ctx, s.config.Controller, noun, scopeOf(ctx), ref)
	return noun.Meta(row).ID, err
}

// searchInstances answers with a sorted page. Its cursor is the offset of the next page.
func (s *Server) searchInstances(ctx context.Context, in *listInstances, filter search.Filter) (page api.List[api.Instance], err error) {
	q := search.Query{Filter: filter, Sort: cmp.Or(in.Sort, "name"), NodeNames: callerOf(ctx).Operator, Offset: in.Offset, Limit: in.Limit}
	if in.After != "" {
		offset, err := strconv.ParseUint(in.After, 10, 30)
		if err != nil {
			return page, fmt.Errorf("after %q: %w: use the value of next from the previous page of the same search", in.After, cluster.ErrInvalid)
		}
		q.Offset = int(offset)
	}
	found, total, err := s.config.Controller.SearchInstances(ctx, scopeOf(ctx), q)
	page = api.List[api.Instance]{Items: each(found, s.instanceOf), Total: total}
	if end := q.Offset + len(found); end < total {
		page.Next = strconv.Itoa(end)
	}
	return page, err
}

func (s *Server) summary(ctx context.Context, _ *struct{ ForTenant }) (api.Summary, error) {
	counts, err := s.config.Controller.CountInstances(ctx, scopeOf(ctx))
	return api.Summary(counts), err
}

func (s *Server) deleteInstance(ctx context.Context, in *removal) (cluster.Instance, error) {
	in.note(ctx)
	i, err := s.config.Controller.DeleteInstance(ctx, scopeOf(ctx), in.Ref, in.Purge, in.match()...)
	if err == nil {
		s.tellUndoInstances(ctx, i)
	}
	return i, err
}

func (s *Server) deleteInstances(ctx context.Context, in *deleteInstances) (api.Deleted, error) {
	filter, err := s.filter(ctx, in.Chosen)
	if err != nil {
		return api.Deleted{}, err
	}
	filter.Purge = in.Purge
	deleted, err := s.config.Controller.DeleteInstances(ctx, scopeOf(ctx), filter)
	callOf(ctx).options = in.flags()
	in.note(ctx)
	callOf(ctx).destroyedInstances(deleted)
	s.tellUndoInstances(ctx, deleted...)
	return api.Deleted{Count: len(deleted)}, err
}

// flags returns the filter in the notation of flags, for the audit log.
func (in Chosen) flags() string {
	flags := []string{"--all"}
	add := func(flag string, values ...string) {
		for _, value := range values {
			if value != "" {
				flags = append(flags, flag, value)
			}
		}
	}
	// With a search, the client repeats the states, and names all of them but Gone if it has none.
	if states := slices.Compact(slices.Sorted(strings.SplitSeq(in.State, ","))); len(states) < len(cluster.States())-1 {
		add("--state", strings.Join(states, ","))
	}
	add("--workload", in.Workload)
	add("--service", in.Service)
	add("--job", in.Job)
	add("--node", in.Node)
	add("--label", in.Label...)
	add("--search", strings.Fields(in.Search)...)
	return strings.Join(flags, " ")
}

func (s *Server) filter(ctx context.Context, in Chosen) (filter usecase.InstanceFilter, err error) {
	filter.Node, filter.Search = in.Node, in.Search
	if filter.States, err = states(in.State); err != nil {
		return filter, err
	}
	if in.Workload != "" {
		workload, err := s.config.Controller.Workload(ctx, scopeOf(ctx), in.Workload)
		if err != nil {
			return filter, err
		}
		filter.Workload = workload.ID
	}
	if filter.Service, err = ownerID(ctx, s, state.Services, in.Service); err != nil {
		return filter, err
	}
	if filter.Job, err = ownerID(ctx, s, state.Jobs, in.Job); err != nil {
		return filter, err
	}
	filter.Labels, err = labels(in.Label)
	return filter, err
}

// states parses a comma-separated list of instance states.
func states(text string) (list []cluster.State, err error) {
	if text == "" {
		return nil, nil
	}
	known := slices.DeleteFunc(cluster.States(), func(s cluster.State) bool { return s == cluster.Gone })
	for name := range strings.SplitSeq(text, ",") {
		if !slices.Contains(known, cluster.State(name)) {
			names := each(known, func(s cluster.State) string { return string(s) })
			return nil, fmt.Errorf("state %q: %w: use one or more of %s", name, cluster.ErrInvalid, strings.Join(names, ", "))
		}
		list = append(list, cluster.State(name))
	}
	return list, nil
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
		if other, repeated := chosen[key]; repeated && other != value {
			return nil, fmt.Errorf("label %q: %w: it is given two values, and nothing can have both; select one at a time", key, cluster.ErrInvalid)
		}
		chosen[key] = value
	}
	return chosen, nil
}
