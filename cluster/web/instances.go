package web

import (
	"cmp"
	"html/template"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
)

func (s *Site) instanceRoutes() {
	s.everywhere("/instances", listInstances)
	s.page("/t/{tenant}/instances/{name}", showInstance)
	s.page("/t/{tenant}/instances/{name}/events", instanceEvents)
	s.page("/t/{tenant}/instances/{name}/trace", instanceTrace)
	s.action("/t/{tenant}/instances", changeInstances, nil)
	s.action("/instances", changeInstances, nil)
}

// instanceRow is an instance with the names of what it refers to.
type instanceRow struct {
	api.Instance
	TenantName, NodeName string
	Address              string // of its page

	servicePorts []api.PublishedPort // only in the list of instances
}

// Tone is the class that colours the instance's reason.
func (i instanceRow) Tone() string {
	if i.Attention == nil {
		return "idle"
	}
	return toneOf(i.State, i.Attention)
}

// Badge shows the instance's state, which is green only if the instance is ready.
func (i instanceRow) Badge() template.HTML {
	if i.Attention == nil && i.Unready != "" {
		return badge(string(i.State), "busy")
	}
	return verdict(i.State, i.Attention)
}

// Note is the line below the instance's state.
func (i instanceRow) Note() string { return nouns.Instances.Values["reason"](i.Instance) }

// Endpoint returns the first published port that leads to an active instance, or nothing.
func (i instanceRow) Endpoint() []nouns.PortRange {
	ports := slices.Concat(i.servicePorts, i.Ports)
	if i.State != cluster.Active || len(ports) == 0 {
		return nil
	}
	return nouns.PortRanges(ports[:1])
}

// addServicePorts gives ready instances the ports of their services.
func (r *request) addServicePorts(rows []instanceRow) error {
	serves := func(i instanceRow) bool { return i.Service != "" && i.Ready }
	if r.Tenant.ID == "" || !slices.ContainsFunc(rows, serves) {
		return nil
	}
	services, err := r.Client.Services(r.Context())
	ports := map[string][]api.PublishedPort{}
	for _, s := range services {
		ports[s.Name] = s.Ports
	}
	for k, row := range rows {
		if serves(row) {
			rows[k].servicePorts = ports[row.Service]
		}
	}
	return err
}

// notHTTP are the ports of well-known servers that a browser cannot open: FTP, SSH, mail, DNS,
// LDAP, databases and message brokers.
var notHTTP = []int{21, 22, 25, 53, 110, 143, 389, 465, 587, 636, 993, 995, 1433, 1883, 3306, 4222, 5432, 5672, 6379, 9092, 11211, 27017}

// portURL returns a link to a published port, or "" if it is unlikely to speak HTTP.
func portURL(p nouns.PortRange) string {
	switch {
	case p.Protocol != cluster.TCP || p.Count > 1 || slices.Contains(notHTTP, p.Port):
		return ""
	case p.Port == 443 || p.Port == 8443:
		return "https://" + p.Outside()
	}
	return "http://" + p.Outside()
}

// Lost reports whether the instance is down because its data was on a lost node.
func (i instanceRow) Lost() bool { return nouns.HasLostData(i.Instance) }

// Startable reports whether a start would do anything.
func (i instanceRow) Startable() bool {
	return slices.Contains([]cluster.State{cluster.Stopped, cluster.Exited, cluster.Failed}, i.State)
}

// Stoppable reports whether a stop would do anything.
func (i instanceRow) Stoppable() bool { return i.Desired == cluster.WantActive && !i.Startable() }

// instanceRows looks up the names of tenants and nodes in one request, if the page needs any.
func (r *request) instanceRows(instances []api.Instance) []instanceRow {
	var ids []string
	collect := func(id string) string { ids = append(ids, id); return id }
	for _, i := range instances {
		if r.Caller.Operator {
			ids = append(ids, i.Tenant, i.Node)
		}
		nouns.ReplaceIDs(i.Reason+" "+i.Attention.Text(), collect)
	}
	names := r.names(ids...)
	return mapped(instances, func(i api.Instance) instanceRow {
		tenant := cmp.Or(r.Tenant.Name, names[i.Tenant], i.Tenant)
		i.Reason, i.Attention = named(i.Reason, names), namedConcern(i.Attention, names)
		return instanceRow{Instance: i, TenantName: tenant, NodeName: names[i.Node], Address: pathIn(tenant, "instances", i.Name)}
	})
}

// named replaces the ids in a message with their names.
func named(message string, names map[string]string) string {
	return nouns.ReplaceIDs(message, func(id string) string { return cmp.Or(names[id], id) })
}

// namedConcern is named for a concern, which may be nil.
func namedConcern(c *cluster.Concern, names map[string]string) *cluster.Concern {
	if c != nil {
		c = new(*c)
		c.Detail = named(c.Detail, names)
	}
	return c
}

// instanceFilter reads the filter of the list, which its forms repeat.
func (r *request) instanceFilter() (client.InstanceFilter, client.Query) {
	return client.InstanceFilter{State: r.text("state"), Workload: r.text("workload")}, r.query()
}

type instancesData struct {
	Rows      []instanceRow
	Pager     pager
	Filtered  bool
	States    []string
	Workloads []string
}

func listInstances(r *request) (page, error) {
	filter, query := r.instanceFilter()
	found, err := r.Client.SearchInstances(r.Context(), filter, query)
	if err != nil {
		return page{}, err
	}
	data := instancesData{
		Rows:     r.instanceRows(found.Items),
		Pager:    r.pager(len(found.Items), found.Total),
		Filtered: filter.State != "" || filter.Workload != "" || query.Search != "" || query.Offset > 0,
	}
	if err := r.addServicePorts(data.Rows); err != nil {
		return page{}, err
	}
	for _, state := range cluster.States() {
		if state != cluster.Gone {
			data.States = append(data.States, string(state))
		}
	}
	data.States = including(data.States, filter.State)
	// A stream reads them once: a tenant may have a thousand workloads.
	if r.Tenant.ID != "" && r.workloadNames == nil {
		workloads, err := r.Client.Workloads(r.Context())
		if err != nil {
			return page{}, err
		}
		r.workloadNames = mapped(workloads, func(w api.Workload) string { return w.Name })
		slices.Sort(r.workloadNames)
		r.workloadNames = slices.Compact(r.workloadNames)
	}
	data.Workloads = including(r.workloadNames, filter.Workload)
	words := []string{"instances"}
	if filter.Workload != "" {
		words = append(words, argument(filter.Workload, "WORKLOAD"))
	}
	return page{
		template: "instances.html",
		Title:    "Instances",
		Command:  r.listCommand(data.Pager, append(words, flags("--state", filter.State)...)...),
		Data:     data,
		watch:    []string{api.ChangeInstance, api.ChangeCNCI, api.ChangeProgress},
	}, nil
}

// including adds the chosen option to a menu that lacks it.
func including(options []string, chosen string) []string {
	if chosen == "" || slices.Contains(options, chosen) {
		return options
	}
	return append(options, chosen)
}
