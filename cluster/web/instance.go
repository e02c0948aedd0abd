package web

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
)

// instanceHead is the data of the template "instance-head", with which every tab begins.
type instanceHead struct {
	instanceRow
	Tabs []link
}

// instanceTab reads the instance that the address names, and prepares the page of one of its tabs.
// The caller sets template, Command and Data; Data has the head as its field Instance.
func (r *request) instanceTab(tab string) (instanceHead, page, error) {
	instance, err := r.Client.Instance(r.Context(), r.PathValue("name"))
	if err != nil {
		return instanceHead{}, page{}, err
	}
	head := instanceHead{instanceRow: r.instanceRows([]api.Instance{instance})[0]}
	p := page{
		Title:  instance.Name,
		Crumbs: []link{{Title: "Instances", Path: r.Path("instances")}},
		watch:  []string{api.ChangeInstance, api.ChangeCNCI, api.ChangeProgress},
	}
	terminal := section{path: "terminal", title: "Terminal", operation: "exec"}
	if instance.Kind == cluster.KindVM {
		terminal.title, terminal.operation = "Console", "join-console"
	}
	for _, s := range []section{
		{title: "Overview", operation: "get-instance"},
		{path: "log", title: "Log", operation: "read-logs"},
		terminal,
		{path: "data", title: "Data", operation: "list-snapshots"},
		{path: "events", title: "Events", operation: "list-events"},
		{path: "trace", title: "Trace", operation: "list-traces"},
	} {
		address := head.Address
		if s.path != "" {
			address += "/" + s.path
		}
		if r.May(s.operation) {
			head.Tabs = append(head.Tabs, link{Title: s.title, Path: address, Current: s.path == tab})
		}
		if s.path == tab && tab != "" {
			p.Title = s.title + " of " + instance.Name
		}
	}
	return head, p, nil
}

// serviceWays is a service with the ports that lead to its ready instances.
type serviceWays struct {
	api.Service
	Ranges []nouns.PortRange
}

const maxAttachable = 5 // volumes that an instance's page offers

type instanceData struct {
	Instance   instanceHead
	Advice     string            // what to do about an instance that does not run
	Present    []string          // how the scheduler sees it now
	Refusals   []cluster.Refusal // with the names of nodes
	Ports      []nouns.PortRange
	Service    *serviceWays // nil unless it belongs to one
	SSH        string
	Volumes    []api.Volume
	LocalData  string       // its data outside volumes
	KeptFor    string       // after a deletion; empty if it is not kept
	Resize     string       // the status of its last resize
	Restore    *api.Restore // that it waits for
	Move       *api.Move
	Discarded  *api.Event
	Attachable []api.Volume
	Usage      usageCharts

	CheckOutput, ServiceAction string // of an instance that is not ready
}

func showInstance(r *request) (page, error) {
	head, p, err := r.instanceTab("")
	if err != nil {
		return p, err
	}
	volumes, err := r.Client.Volumes(r.Context())
	if err != nil {
		return p, err
	}
	explanation := r.explanation(head.Instance)
	data := instanceData{
		Instance:  head,
		Advice:    nouns.Advice(explanation),
		Present:   nouns.PresentLines(explanation),
		Ports:     nouns.PortRanges(head.Ports),
		SSH:       nouns.SSHCommand(head.SSH),
		LocalData: localData[head.LocalData],
		Resize:    nouns.Instances.Values["resize"](head.Instance),
		Restore:   r.awaitedRestore(head.Restore),
		Move:      r.unfinishedMove(head.Move),

		CheckOutput:   explanation.CheckOutput,
		ServiceAction: nouns.ServiceAction(explanation),
	}
	if head.Service != "" {
		service, err := r.Client.Service(r.Context(), head.Service)
		if err != nil && !errors.Is(err, cluster.ErrNotFound) { // it may be gone
			return p, err
		}
		if err == nil {
			data.Service = &serviceWays{service, nouns.PortRanges(service.Ports)}
		}
	}
	if head.KeptFor > 0 {
		data.KeptFor = forUpTo(head.KeptFor)
	}
	free := attachable(volumes, head.Kind)
	data.Attachable = free[:min(len(free), maxAttachable)]
	data.Volumes = volumesByInstance(volumes)[head.ID]
	if data.Discarded, err = r.discardedData(head.Instance); err != nil {
		return p, err
	}
	limits := usageLimits{"requested", head.VCPUs, float64(head.MemoryMiB)}
	if data.Usage, err = r.usageCharts(historyOf(r.Client.InstanceHistory, head.ID), limits, head.State == cluster.Active); err != nil {
		return p, err
	}
	names := r.names(mapped(head.Refusals, func(refusal cluster.Refusal) string { return refusal.Node })...)
	for _, refusal := range head.Refusals {
		data.Refusals = append(data.Refusals, cluster.Refusal{Node: cmp.Or(names[refusal.Node], "a node"), Reason: refusal.Reason})
	}
	p.template, p.Command, p.Data = "instance.html", r.command("show", "instance", head.Name), data
	p.watch = append(p.watch, api.ChangeVolume, api.ChangeExternalIP, api.ChangeRestore, api.ChangeMove, "service")
	return p, nil
}

// explainTimeout keeps a page from waiting for a scheduler that hangs.
const explainTimeout = 2 * time.Second

// explanation adds the scheduler's current view to an instance, where the caller can get one.
func (r *request) explanation(i api.Instance) api.InstanceExplanation {
	var e api.InstanceExplanation
	if i.Node == "" || i.Unready != "" || r.Caller.Operator {
		ctx, cancel := context.WithTimeout(r.Context(), explainTimeout)
		defer cancel()
		e, _ = r.Client.ExplainInstance(ctx, i.ID) // the page is useful without it
	}
	if e.Instance.Node != i.Node { // it has moved meanwhile
		return api.InstanceExplanation{Instance: i}
	}
	e.Instance = i
	return e
}

func instanceEvents(r *request) (page, error) {
	head, p, err := r.instanceTab("events")
	if err != nil {
		return p, err
	}
	found, err := r.Client.LatestEvents(r.Context(), client.EventFilter{Instance: head.ID}, "", "", pageSize)
	p.template, p.Command, p.watch = "instance-events.html", r.command("list", "events", "--instance", head.Name), append(p.watch, api.ChangeEvent)
	p.Data = struct {
		Instance instanceHead
		Events   []eventRow
	}{head, r.eventRows(found.Items)}
	return p, err
}

// traceRow is a command's path, with the time in and between its daemons.
type traceRow struct {
	api.Trace
	Total string
	Steps []traceStep
}

type traceStep struct{ Transit, Name, Held string }

func instanceTrace(r *request) (page, error) {
	head, p, err := r.instanceTab("trace")
	if err != nil {
		return p, err
	}
	traces, err := r.Client.Traces(r.Context(), head.ID)
	traces = slices.DeleteFunc(traces, func(t api.Trace) bool { return len(t.Hops) == 0 })
	slices.Reverse(traces)
	p.template, p.Command = "instance-trace.html", r.command("trace", "instance", head.Name)
	p.Data = struct {
		Instance instanceHead
		Traces   []traceRow
	}{head, mapped(traces, traceRowOf)}
	return p, err
}

func traceRowOf(t api.Trace) traceRow {
	row := traceRow{Trace: t, Total: nouns.Microseconds(t.Hops[len(t.Hops)-1].Received.Sub(t.Hops[0].Received))}
	for i, hop := range t.Hops {
		step := traceStep{Name: hop.Name}
		if i > 0 {
			step.Transit = nouns.Microseconds(hop.Received.Sub(t.Hops[i-1].Sent))
		}
		if !hop.Sent.IsZero() {
			step.Held = nouns.Microseconds(hop.Sent.Sub(hop.Received))
		}
		row.Steps = append(row.Steps, step)
	}
	return row
}
