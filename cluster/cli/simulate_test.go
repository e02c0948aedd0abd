package cli_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster/daemon/simulation"
)

func TestSimulateNeedsNoCluster(t *testing.T) {
	nobody(t)
	out := works(t, "simulate", "--nodes", "2", "--instances", "3", "--tenants", "2", "--start-delay", "1ms-2ms", "--memory", "-o", "json")
	var report simulation.Report
	if err := json.Unmarshal([]byte(out), &report); err != nil || report.Active != 3 || report.Cost.Sent["Place"] == 0 {
		t.Errorf("%+v, %v, from %s", report, err, out)
	}
	if out := works(t, "simulate", "--memory"); !strings.Contains(out, "placed ") || !strings.Contains(out, " Start") {
		t.Errorf("table: %s", out)
	}
}

func TestSimulateEdge(t *testing.T) {
	nobody(t)
	if help := works(t, "simulate", "edge", "--help"); strings.Contains(help, "--nodes") {
		t.Errorf("the help offers the flags of a simulated cluster: %s", help)
	}
	out := works(t, "simulate", "--seed", "2", "-o", "json", "edge", "--members", "100", "--use", "0.5", "--count-memory")
	var report simulation.EdgeReport
	if err := json.Unmarshal([]byte(out), &report); err != nil || report.Members != 100 || report.MemoryUsePercent < 30 || report.PeakMiB == 0 {
		t.Errorf("%v, from %s", err, out)
	}
	if out := works(t, "simulate", "edge", "--members", "5", "--count-memory=false"); !strings.Contains(out, "memory is not counted") {
		t.Errorf("without memory: %s", out)
	}
	if out := works(t, "simulate", "edge", "--members", "5"); !strings.Contains(out, "% of the memory") || !strings.Contains(out, "CPU CLASS") {
		t.Errorf("table: %s", out)
	}
}

func TestSimulateRefuses(t *testing.T) {
	parallel(t)
	nobody(t)
	for _, test := range []struct{ args, says string }{
		{"simulate --nodes -1", "nodes: -1 must be at least 1"},
		{"simulate --nodes 0", "nodes: 0 must be at least 1"},
		{"simulate --tenants 0", "tenants: 0 must be at least 1"},
		{"simulate --start-delay soon", "write a duration such as 1ms"},
		{"simulate --failures 1", "less than 1"},
		{"simulate --disconnect -1s", "disconnect: -1s must be above 0"},
		{"simulate --instances 3 --tenants 4", "3 must be from 4 to 40000"},
		{"simulate --time-scale Inf", "write a number"},
		{"simulate more", "more"},
		{"simulate --members 5", "--members"},
		{"simulate edge --nodes 5", "--nodes is for a simulated cluster"},
		{"simulate edge --members 0", "members: 0 must be from 1"},
		{"simulate edge --use 80", "such as 0.8"},
		{"simulate edge --churn NaN", "--churn NaN: write a number"},
		{"simulate edge --loss 1", "loss: 1"},
		{"simulate edge --duration 0s", "duration: 0s must be from 10s"},
		{"simulate edge --warm-up -1m", "warm-up: -1m"},
	} {
		t.Run(test.args, func(t *testing.T) { refuses(t, 2, strings.Fields(test.args), test.says) })
	}
}
