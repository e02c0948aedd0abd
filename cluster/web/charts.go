package web

import (
	"context"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/web/internal/chart"
)

// usageCharts is the data of the template "charts".
type usageCharts struct {
	Charts  []chart.Chart
	Periods []link
	Empty   bool
	Absent  string // why there are no samples
}

// usageLimits are the amounts that charts show as lines. 0 is no line.
type usageLimits struct {
	name             string // such as "quota"
	vcpus, memoryMiB float64
}

// historySource returns the usage during api.LastHour or api.LastDay.
type historySource func(ctx context.Context, period string) (api.History, error)

// historyOf binds a call such as InstanceHistory to one instance or node.
func historyOf(get func(ctx context.Context, ref, period string) (api.History, error), ref string) historySource {
	return func(ctx context.Context, period string) (api.History, error) { return get(ctx, ref, period) }
}

// usageCharts returns the charts of CPU and memory for the period that the address selects.
// running says whether samples are to be expected.
func (r *request) usageCharts(source historySource, limits usageLimits, running bool) (usageCharts, error) {
	period := api.LastHour
	if r.Value("period") == api.LastDay {
		period = api.LastDay
	}
	history, err := source(r.Context(), period)
	charts := usageCharts{
		Charts: []chart.Chart{
			chart.Draw(chart.CPU, history, chart.Limit{Name: limits.name, Amount: limits.vcpus}),
			chart.Draw(chart.Memory, history, chart.Limit{Name: limits.name, Amount: limits.memoryMiB}),
		},
		Periods: []link{
			{Title: "Hour", Path: r.With("period", ""), Current: period == api.LastHour},
			{Title: "Day", Path: r.With("period", api.LastDay), Current: period == api.LastDay},
		},
		Empty:  len(history.Samples) == 0,
		Absent: "No usage recorded in the last " + period,
	}
	if running {
		charts.Absent = "Waiting for the first sample"
	}
	return charts, err
}
