package chart

import (
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

// history has a sample every 30 seconds, the last one in the present step. -1 is unknown.
func history(vcpus ...float64) api.History {
	const step = 30 * time.Second
	now := time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)
	h := api.History{Step: cluster.Duration(step), End: now.Add(7 * time.Second)}
	for i, v := range vcpus {
		h.Samples = append(h.Samples, api.Sample{Time: now.Add(-time.Duration(len(vcpus)-1-i) * step), VCPUs: v})
	}
	return h
}

func TestDraw(t *testing.T) {
	got := Draw(CPU, history(1, -1, 0.5, 0.5, 0.5, 1.5), Limit{"quota", 2})
	want := Chart{
		Title: "CPU", Latest: "1.5 vCPUs", Peak: "1.5 vCPUs",
		Summary: "CPU in the last 4 minutes: mean 0.8 vCPUs, peak 1.5 vCPUs.",
		Line:    "M375 100M625 150 875 150 1000 50",
		Area:    "M375 100V200H375ZM625 150 875 150 1000 50V200H625Z",
		Dots:    []Point{{37.5, 50}, {100, 25}},
		Limit:   "quota 2 vCPUs",
		Amounts: []Tick{{100, "0"}, {75, "0.5"}, {50, "1"}, {25, "1.5"}, {0, "2"}},
		Times:   []Tick{{0, "−4 min"}, {25, "−3 min"}, {50, "−2 min"}, {75, "−1 min"}, {100, "now"}},
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

func TestAChartChangesOnlyWithItsSamples(t *testing.T) {
	h := history(1, 2)
	before := Draw(CPU, h, Limit{})
	h.End = h.End.Add(25 * time.Second) // the next step has no sample yet
	if diff := cmp.Diff(before, Draw(CPU, h, Limit{})); diff != "" {
		t.Error(diff)
	}
}

func TestHistoryThatEndsInAGap(t *testing.T) {
	h := history(1, 1)
	h.End = h.End.Add(10 * time.Minute)
	if c := Draw(CPU, h, Limit{}); c.Latest != "" || c.Line != "M475 0 500 0" || len(c.Dots) > 0 {
		t.Errorf("%+v", c)
	}
	if c := Draw(CPU, history(), Limit{}); c.Line != "" || c.Summary != "CPU: no data." || c.Times[0].Label != "−60 min" {
		t.Errorf("without samples: %+v", c)
	}
}

func TestAxesHaveRoundLabels(t *testing.T) {
	for want, s := range map[string]scale{
		"0, 0.005, 0.01":                decimalScale(0),
		"0, 0.1, 0.2, 0.3":              decimalScale(0.1 * 3),
		"0, 500, 1000, 1500":            decimalScale(1280),
		"0, 1 MiB, 2 MiB, 3 MiB, 4 MiB": binaryScale(0),
		"0, 512 MiB, 1 GiB, 1.5 GiB":    binaryScale(1100),
		"0, 8 GiB, 16 GiB, 24 GiB":      binaryScale(22 << 10),
	} {
		var labels []string
		for _, tick := range s.ticks() {
			labels = append(labels, tick.Label)
		}
		if got := strings.Join(labels, ", "); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
