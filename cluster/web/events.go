package web

import (
	"cmp"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
)

func (s *Site) eventRoutes() { s.everywhere("/events", listEvents) }

// eventRow is an element of the data of the template "events".
type eventRow struct {
	api.Event
	TenantName string // only on pages of the whole cluster
	Address    string // of the instance or node, if it still exists
}

func (r *request) eventRows(events []api.Event) []eventRow {
	var ids []string
	for _, e := range events {
		ids = append(ids, e.Tenant, e.Instance, e.Node)
		nouns.ReplaceIDs(e.Message, func(id string) string { ids = append(ids, id); return id })
	}
	names := r.names(ids...)
	return mapped(events, func(e api.Event) eventRow {
		row := eventRow{Event: e}
		row.Message = named(e.Message, names)
		if r.Tenant.ID == "" {
			row.TenantName = names[e.Tenant]
		}
		switch tenant := cmp.Or(r.Tenant.Name, row.TenantName); {
		case names[e.Instance] != "" && tenant != "":
			row.Address = pathIn(tenant, "instances", names[e.Instance])
		case e.Instance == "" && names[e.Node] != "" && r.Caller.Operator:
			row.Address = pathIn("", "nodes", names[e.Node])
		}
		if row.Address == r.URL.Path || row.Address+"/events" == r.URL.Path {
			row.Address = ""
		}
		return row
	})
}

func listEvents(r *request) (page, error) {
	instance, severity := r.text("instance"), r.text("severity")
	found, err := r.Client.LatestEvents(r.Context(), client.EventFilter{Instance: instance}, severity, r.text("after"), pageSize)
	return page{
		template: "events.html",
		Title:    "Events",
		Command:  r.command(append([]string{"list", "events"}, flags("--instance", instance, "--severity", severity)...)...),
		Data: struct {
			Events []eventRow
			Older  string
		}{r.eventRows(found.Items), found.Next},
		watch: []string{api.ChangeEvent},
	}, err
}
