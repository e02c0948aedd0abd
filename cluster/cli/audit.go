package cli

import (
	"context"
	"fmt"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// auditPage is the most records that one request asks for.
const auditPage = 5000

func (s *session) listAudit() *cli.Command {
	var filter client.AuditFilter
	return s.output.For(&cli.Command{
		Name:      "audit",
		Usage:     "List the audit log, newest first (owner)",
		UsageText: "  ciao list audit --user ann@blue\n  ciao list audit --admin --result refused --limit 0",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "user", Destination: &filter.User, Usage: "only requests of the caller with this `NAME`"},
			&cli.StringFlag{Name: "result", Destination: &filter.Result, Usage: "only those with this `RESULT`: ok, refused or failed"},
			&cli.StringFlag{Name: "search", Destination: &filter.Search, Usage: "only those that contain all of these `WORDS`"},
			&cli.IntFlag{Name: "limit", Destination: &filter.Limit, Value: 100, Usage: "list at most this `NUMBER`; 0 lists all"},
		},
		Action: func(run *cli.Context) error {
			switch {
			case filter.Limit < 0:
				return terminal.Usage("--limit must not be negative")
			case !slices.Contains([]string{"", api.AuditOK, api.AuditRefused, api.AuditFailed}, filter.Result):
				return terminal.Usage("--result must be ok, refused or failed, not %q", filter.Result)
			}
			return s.owner(func(ctx context.Context, c *client.Client, _ []string, streams terminal.Streams) error {
				return s.printAudit(ctx, c, filter, streams)
			})(run)
		},
	})
}

func (s *session) printAudit(ctx context.Context, c *client.Client, filter client.AuditFilter, streams terminal.Streams) error {
	records, total, err := auditRecords(ctx, c, filter)
	if err != nil {
		return err
	}
	titles := "time, user, by, from, operation, object, result"
	if slices.ContainsFunc(records, func(r api.AuditRecord) bool { return r.Tenant != records[0].Tenant }) {
		titles = "tenant, " + titles
	}
	if err := terminal.List(streams.Out, s.output, records, terminal.Columns(titles, nouns.AuditValues)); err != nil {
		return err
	}
	if len(records) == filter.Limit && total > len(records) && filter.Limit > 0 {
		fmt.Fprintf(streams.Err, "listed the newest %d of %d records; --limit 0 lists all\n", len(records), total)
	}
	return nil
}

// auditRecords reads pages until it has filter.Limit records, or all.
func auditRecords(ctx context.Context, c *client.Client, filter client.AuditFilter) (records []api.AuditRecord, total int, err error) {
	for wanted := filter.Limit; ; {
		if filter.Limit = auditPage; wanted > 0 {
			filter.Limit = min(auditPage, wanted-len(records))
		}
		page, err := c.Audit(ctx, filter)
		if err != nil {
			return nil, 0, err
		}
		records, filter.After = append(records, page.Items...), page.Next
		if page.Next == "" || len(records) == wanted {
			return records, page.Total, nil
		}
	}
}
