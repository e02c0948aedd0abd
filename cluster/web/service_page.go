package web

import (
	"errors"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
)

var serviceTabs = []section{
	{title: "Overview", operation: "get-service"},
	{path: "log", title: "Log", operation: "read-logs"},
	{path: "events", title: "Events", operation: "list-events"},
	{path: "revisions", title: "Revisions", operation: "list-revisions"},
}

// serviceHead is part of .Data.More of every tab, for the template "service-head".
type serviceHead struct {
	Tabs []link
	Next string // address of the next step about its concern, if that is another page

	Concern *cluster.Concern // with names in place of ids
	Reason  string           // likewise
}

func (r *request) serviceHead(s api.Service, tab string) (head serviceHead) {
	for _, t := range serviceTabs {
		address := r.Path("services", s.Name)
		if t.path != "" {
			address += "/" + t.path
		}
		if r.May(t.operation) {
			head.Tabs = append(head.Tabs, link{Title: t.title, Path: address, Current: t.path == tab})
		}
	}
	var ids []string
	nouns.ReplaceIDs(s.Reason+" "+s.Attention.Text(), func(id string) string { ids = append(ids, id); return id })
	names := r.names(ids...)
	head.Concern, head.Reason = namedConcern(s.Attention, names), named(s.Reason, names)
	if c := s.Attention; c != nil && (c.Next.View != cluster.ViewLog || r.May("read-logs")) {
		if next := pageOfResource(r.Tenant.Name, c.Next.Kind, c.Next.Ref, c.Next.View); next != r.URL.Path {
			head.Next = next
		}
	}
	return head
}

// serviceTab draws a tab other than the overview. more completes the page, and returns .Data.More.
func (r *request) serviceTab(tab string, more func(s api.Service, head serviceHead, p *page) (any, error)) (page, error) {
	t := serviceTabs[slices.IndexFunc(serviceTabs, func(t section) bool { return t.path == tab })]
	s, err := servicePages.get(r)
	if err == nil {
		err = r.need(t.operation)
	}
	if err != nil {
		return page{}, err
	}
	p := page{template: "service-" + tab + ".html", Title: t.title + " of " + s.Name, Crumbs: servicePages.crumbs(r), watch: servicePages.untyped.watched()}
	data := nounDetail{Item: s, State: string(s.State), Buttons: servicePages.untyped.buttonsFor(r, s)}
	data.More, err = more(s, r.serviceHead(s, tab), &p)
	p.Data = data
	return p, err
}

type serviceOverview struct {
	serviceHead
	Rows    []instanceRow
	Pager   pager
	Routes  []api.Route
	Ports   []servicePort
	Current api.ServiceRevision
	Others  []api.ServiceRevision // that some of Rows still run
	Usage   usageCharts

	Survival []survivalRow
}

// servicePort is a published port of a service, or of only one of its instances.
type servicePort struct {
	nouns.PortRange
	Instance string
}

func portsOfService(s api.Service, members []api.Instance) (all []servicePort) {
	add := func(ports []api.PublishedPort, instance string) {
		for _, ports := range nouns.PortRanges(ports) {
			all = append(all, servicePort{ports, instance})
		}
	}
	add(s.Ports, "")
	for _, i := range members {
		add(slices.DeleteFunc(slices.Clone(i.Ports), func(p api.PublishedPort) bool { return slices.Contains(s.Ports, p) }), i.Name)
	}
	return all
}

func overviewOfService(r *request, s api.Service) (any, error) {
	found, err := r.Client.SearchInstances(r.Context(), client.InstanceFilter{Service: s.ID}, client.Query{Offset: r.offset(), Limit: pageSize})
	if err != nil {
		return nil, err
	}
	revisions, err := r.Client.ServiceRevisions(r.Context(), s.ID)
	if err != nil {
		return nil, err
	}
	routes, err := r.routesOf(s)
	if err != nil {
		return nil, err
	}
	data := serviceOverview{
		serviceHead: r.serviceHead(s, ""),
		Rows:        r.instanceRows(found.Items),
		Pager:       r.pager(len(found.Items), found.Total),
		Routes:      routes[s.Name],
		Ports:       portsOfService(s, found.Items),
	}
	for _, revision := range revisions {
		if revision.State == api.RevisionCurrent {
			data.Current = revision
		} else if slices.ContainsFunc(found.Items, func(i api.Instance) bool { return i.Revision == revision.Revision }) {
			data.Others = append(data.Others, revision)
		}
	}
	if data.Survival, err = r.survivalRows(client.SurvivalFilter{Service: s.ID}); err != nil {
		return nil, err
	}
	each := data.Current.Workload.Requirements
	limits := usageLimits{"requested", each.VCPUs * float64(s.Count), float64(each.MemoryMiB) * float64(s.Count)}
	data.Usage, err = r.usageCharts(historyOf(r.Client.ServiceHistory, s.ID), limits, s.Ready > 0)
	if errors.Is(err, cluster.ErrNotFound) { // an older controller has no such history
		err = nil
	}
	return data, err
}

func serviceEvents(r *request) (page, error) {
	return r.serviceTab("events", func(s api.Service, head serviceHead, p *page) (any, error) {
		found, err := r.Client.LatestEvents(r.Context(), client.EventFilter{Service: s.ID}, "", r.text("after"), pageSize)
		p.Command, p.watch = r.command("list", "events", "--service", s.Name), append(p.watch, api.ChangeEvent)
		return struct {
			serviceHead
			Events []eventRow
			Older  string
		}{head, r.eventRows(found.Items), found.Next}, err
	})
}
