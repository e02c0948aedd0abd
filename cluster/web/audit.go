package web

import (
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
)

func (s *Site) auditRoutes() { s.everywhere("/audit", listAudit) }

type auditRow struct {
	api.AuditRecord
	What string
}

func listAudit(r *request) (page, error) {
	if err := r.need("list-audit"); err != nil {
		return page{}, err
	}
	filter := client.AuditFilter{
		User:   r.Value("user"),
		Result: r.text("result"),
		Search: r.text("search"),
		After:  r.text("after"),
		Limit:  pageSize,
	}
	found, err := r.Client.Audit(r.Context(), filter)
	chosen := flags("--user", filter.User, "--result", filter.Result, "--search", filter.Search)
	return page{
		template: "audit.html",
		Title:    "Audit log",
		Command:  r.command(append([]string{"list", "audit"}, chosen...)...),
		Data: struct {
			Rows     []auditRow
			Total    int
			Older    string
			Filtered bool
		}{
			Rows:     mapped(found.Items, func(record api.AuditRecord) auditRow { return auditRow{record, nouns.AuditObject(record)} }),
			Total:    found.Total,
			Older:    found.Next,
			Filtered: len(chosen) > 0 || filter.After != "",
		},
		watch: []string{api.ChangeAudit},
	}, err
}
