package web

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
)

// What the overview lists at most.
const (
	maxConcerns     = 5 // of each state
	maxRecentEvents = 8
)

func (s *Site) overviewRoutes() {
	s.page("/t/{tenant}/{$}", overview)
	s.page("/{$}", func(r *request) (page, error) {
		if !r.Caller.Operator || r.login.Tenant != "" && !r.URL.Query().Has("all") {
			return home(r)
		}
		return overview(r)
	})
}

// home leads to the same page in the caller's own tenant.
func home(r *request) (page, error) {
	switch {
	case r.login.Tenant != "":
		tenant, err := r.Client.Tenant(r.Context(), r.login.Tenant)
		return page{redirect: tenantPath(tenant.Name) + r.URL.RequestURI()}, err
	case len(r.Caller.Roles) > 0:
		return page{redirect: tenantPath(r.Caller.Roles[0].TenantName) + r.URL.RequestURI()}, nil
	}
	return page{template: "no-role.html", Title: "You have no role yet"}, nil
}

type overviewData struct {
	Summary  api.Summary
	Tiles    []tile
	Concerns []concern
	Meters   []gauge
	Nodes    []api.Node
	Events   []eventRow
	Usage    usageCharts
	limits   usageLimits
}

// tile counts the instances in some states.
type tile struct {
	Title, Tone, Address string
	Count                int
}

// concern is something that needs a person.
type concern struct{ Tone, Tenant, Name, Text, Address string }

// gauge is the data of the template "gauge". Limit is 0 if there is none.
type gauge struct {
	Title, Text string
	Used, Limit float64
}

// High is where the meter changes its colour.
func (g gauge) High() float64 { return g.Limit * 0.85 }

var tiles = []struct{ title, tone, states string }{
	{"Active", "good", "active"},
	{"In progress", "busy", "pending,scheduled,starting,stopping,deleting"},
	{"Not running", "idle", "stopped,exited"},
	{"Failed", "bad", "failed,missing"},
}

func overview(r *request) (page, error) {
	ctx := r.Context()
	var data overviewData
	var err error
	if data.Summary, err = r.Client.Summary(ctx); err != nil {
		return page{}, err
	}
	for _, t := range tiles {
		total := 0
		for state := range strings.SplitSeq(t.states, ",") {
			total += data.Summary.States[cluster.State(state)]
		}
		data.Tiles = append(data.Tiles, tile{Title: t.title, Tone: t.tone, Address: r.Path("instances") + "?state=" + t.states, Count: total})
	}
	capacity, watch := data.addQuota, []string{api.ChangeInstance, api.ChangeEvent}
	if r.Tenant.ID == "" {
		capacity, watch = data.addNodes, append(watch, api.ChangeNode)
	}
	if err := capacity(r); err != nil {
		return page{}, err
	}
	if err := data.addInstances(r); err != nil {
		return page{}, err
	}
	data.addRepositories(r)
	if data.Usage, err = r.usageCharts(r.Client.History, data.limits, data.Summary.States[cluster.Active] > 0); err != nil {
		return page{}, err
	}
	events, err := r.Client.LatestEvents(ctx, client.EventFilter{}, "", "", maxRecentEvents)
	data.Events = r.eventRows(events.Items)
	return page{template: "overview.html", Title: "Overview", Command: r.command("list", "instances"), Data: data, watch: watch}, err
}

// addInstances lists the newest instances that should run and do not.
func (d *overviewData) addInstances(r *request) error {
	for _, state := range []cluster.State{cluster.Failed, cluster.Missing, cluster.Exited, cluster.Pending} {
		if d.Summary.States[state] == 0 {
			continue
		}
		found, err := r.Client.SearchInstances(r.Context(), client.InstanceFilter{State: string(state)}, client.Query{Sort: "age", Limit: maxConcerns})
		if err != nil {
			return err
		}
		listed := 0
		for _, row := range r.instanceRows(found.Items) {
			if row.Troubled() {
				c := concern{Tone: row.Tone(), Name: row.Name, Text: row.Reason, Address: row.Address}
				if r.Tenant.ID == "" {
					c.Tenant = row.TenantName
				}
				d.Concerns = append(d.Concerns, c)
				listed++
			}
		}
		if more := found.Total - len(found.Items); more > 0 && listed > 0 {
			d.Concerns = append(d.Concerns, concern{
				Tone:    tone(string(state)),
				Name:    number(more) + " more",
				Text:    "also " + string(state),
				Address: r.Path("instances") + "?state=" + string(state),
			})
		}
	}
	return nil
}

func (d *overviewData) addQuota(r *request) error {
	quota, err := r.Client.Quota(r.Context(), r.Tenant.ID)
	if err != nil {
		return err
	}
	d.limits.name = "quota"
	_, d.limits.vcpus, _ = quotaOf(quota, api.QuotaVCPUs)
	_, d.limits.memoryMiB, _ = quotaOf(quota, api.QuotaMemoryMiB)
	for _, resource := range []struct {
		name, title string
		format      func(float64) string
	}{
		{api.QuotaInstances, "Instances", decimal},
		{api.QuotaVCPUs, "vCPUs", decimal},
		{api.QuotaMemoryMiB, "Memory", mibOf},
		{api.QuotaDiskMiB, "Disk", mibOf},
	} {
		used, limit, limited := quotaOf(quota, resource.name)
		g := newGauge(resource.title, used, limit, resource.format)
		d.Meters = append(d.Meters, g)
		if limited && limit > 0 && used >= 0.9*limit {
			d.Concerns = append(d.Concerns, concern{Tone: "warn", Name: "Quota", Text: g.Title + ": " + g.Text + " used", Address: r.Path("quotas")})
		}
	}
	return nil
}

// quotaOf returns the use and the limit of a resource.
func quotaOf(quota api.Quota, name string) (used, limit float64, limited bool) {
	for _, item := range quota.Items {
		if item.Name == name {
			limit, err := strconv.ParseFloat(item.Limit, 64)
			return item.Used, limit, err == nil
		}
	}
	return 0, 0, false
}

func (d *overviewData) addNodes(r *request) (err error) {
	if d.Nodes, err = r.Client.Nodes(r.Context(), ""); err != nil {
		return err
	}
	var ready int
	var all api.Node
	for _, n := range d.Nodes {
		if n.State == cluster.NodeReady {
			ready++
		}
		if n.State != cluster.NodeMissing {
			d.limits = usageLimits{"capacity", d.limits.vcpus + n.VCPUs, d.limits.memoryMiB + float64(n.MemoryMiB)}
			all.VCPUsAllocated, all.VCPUsLimit = all.VCPUsAllocated+n.VCPUsAllocated, all.VCPUsLimit+n.VCPUsLimit
			all.MemoryMiBAllocated, all.MemoryMiBLimit = all.MemoryMiBAllocated+n.MemoryMiBAllocated, all.MemoryMiBLimit+n.MemoryMiBLimit
			all.DiskMiBAllocated, all.DiskMiBLimit = all.DiskMiBAllocated+n.DiskMiBAllocated, all.DiskMiBLimit+n.DiskMiBLimit
		}
		c := concern{Tone: tone(string(n.State)), Name: n.Hostname, Text: n.Reason, Address: pathIn("", "nodes", n.Hostname)}
		if n.State == cluster.NodeMissing {
			c.Text = fmt.Sprintf("the node is missing, with %s; last seen %s", count(n.Instances, "instance"), ago(n.Seen))
		}
		if c.Text != "" && len(d.Concerns) < 2*maxConcerns {
			d.Concerns = append(d.Concerns, c)
		}
	}
	if len(d.Nodes) == 0 {
		d.Concerns = append(d.Concerns, concern{Tone: "bad", Name: "No nodes", Text: "nothing can run until a machine joins", Address: "/nodes"})
	}
	nodes := gauge{Title: "Nodes", Text: number(ready) + " of " + number(len(d.Nodes)) + " ready"}
	d.Meters = append([]gauge{nodes}, newNodeRow(all, "").Meters...)
	return nil
}

func newGauge(title string, used, limit float64, format func(float64) string) gauge {
	g := gauge{Title: title, Text: format(used), Used: used, Limit: limit}
	if limit > 0 {
		g.Text += " of " + format(limit)
	}
	return g
}

func mibOf(amount float64) string { return mib(int64(amount)) }
