package web

import (
	"cmp"
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
)

func (s *Site) quotaRoutes() {
	s.page("/t/{tenant}/quotas", quotaPage)
	s.action("/t/{tenant}/quotas", updateQuota, quotaPage)
}

const unlimited = "unlimited"

// quotaWords turns the name of a quota into its title.
var quotaWords = strings.NewReplacer("instance_", "", "stored_", "", "_mib", "", "vcpus", "vCPUs", "_ips", " IPs", "ssh_", "SSH ", "api_", "API ", "_", " ")

type quotaRow struct {
	Name   string
	Meter  gauge
	Each   bool   // the limit is for each instance, so nothing is used
	MiB    bool   // the limit is a size
	Limit  string // as the field shows it; empty if there is none
	Text   string // the limit for reading
	Left   string
	Full   bool
	Stored bool // a limit on records in the store
}

func quotaRowOf(item api.QuotaItem) quotaRow {
	row := quotaRow{Name: item.Name, Each: item.Each, MiB: strings.HasSuffix(item.Name, "_mib"), Text: unlimited}
	row.Stored = strings.HasPrefix(item.Name, "stored_")
	title := quotaWords.Replace(item.Name)
	if item.Name == api.QuotaRequests {
		title = "open requests on each ingress node"
	}
	if title != "" && title != "vCPUs" {
		title = strings.ToUpper(title[:1]) + title[1:]
	}
	format := decimal
	if row.MiB {
		format = mibOf
		if row.Stored {
			title += ", size"
		}
	}
	limit, err := strconv.ParseFloat(item.Limit, 64)
	row.Meter = newGauge(title, item.Used, limit, format)
	if err == nil {
		row.Limit, row.Text, row.Full = item.Limit, format(limit), !item.Each && item.Used >= limit
		if row.MiB && limit > 0 {
			row.Limit = sizeText(int64(limit))
		}
		row.Left = format(max(limit-item.Used, 0))
		row.Meter.Text = format(item.Used) + " of " + row.Text // also for a limit of 0
	}
	if row.Stored && row.MiB && item.Used > 0 {
		// The API rounds these up, so one small record would seem to fill a limit of 1 MiB.
		row.Meter.Text, row.Meter.Used = "≤ "+row.Meter.Text, item.Used-1
		row.Left, row.Full = "≥ "+row.Left, err == nil && item.Used > limit
	}
	return row
}

func quotaTitle(name string) string { return quotaRowOf(api.QuotaItem{Name: name}).Meter.Title }

type quotaData struct {
	Totals, Each, Stored []quotaRow
	StoredOpen           bool // one of those needs attention
}

func quotaPage(r *request) (page, error) {
	quota, err := r.Client.Quota(r.Context(), r.Tenant.ID)
	data := quotaData{Stored: mapped(quota.Stored, quotaRowOf)}
	for _, row := range mapped(quota.Items, quotaRowOf) {
		if row.Each {
			data.Each = append(data.Each, row)
		} else {
			data.Totals = append(data.Totals, row)
		}
	}
	data.StoredOpen = slices.ContainsFunc(data.Stored, func(row quotaRow) bool { return row.Full || r.edited("limit."+row.Name) })
	return page{
		template: "quotas.html",
		Title:    "Quotas",
		Section:  "quotas",
		Command:  r.command("list", "quotas", "--all"),
		Data:     data,
		watch:    []string{api.ChangeTenant, api.ChangeInstance, api.ChangeVolume, api.ChangeImage, api.ChangeExternalIP, api.ChangeWorkload, "route"},
	}, err
}

func updateQuota(r *request) (outcome, error) {
	if err := r.need("update-quota"); err != nil {
		return outcome{}, err
	}
	limits := map[string]string{}
	for field := range r.PostForm {
		if name, ok := strings.CutPrefix(field, "limit."); ok && r.edited(field) {
			limit, err := nouns.QuotaLimit(name, cmp.Or(r.text(field), unlimited))
			if err != nil {
				return outcome{}, invalid("%s: %v", quotaTitle(name), err)
			}
			limits[name] = limit
		}
	}
	if len(limits) == 0 {
		return outcome{to: r.Path("quotas"), notice: "No limit was changed."}, nil
	}
	_, err := r.Client.UpdateQuota(r.Context(), r.Tenant.ID, api.UpdateQuota{Limits: limits})
	err = relabel(err, func(path string) string {
		if name, ok := strings.CutPrefix(path, "limits."); ok && name != "" {
			return quotaTitle(name) + ": "
		}
		return ""
	})
	return outcome{to: r.Path("quotas"), notice: "Your changes to " + count(len(limits), "limit") + " were saved."}, err
}

// relabel replaces the API's field paths in a refusal, which the form does not show, with labels.
func relabel(err error, label func(path string) string) error {
	problem, ok := errors.AsType[*api.Problem](err)
	if !ok || len(problem.Errors) == 0 {
		return err
	}
	lines := mapped(problem.Errors, func(d api.ProblemDetail) string { return label(d.Path) + d.Problem })
	return invalid("%s", strings.Join(lines, "\n"))
}
