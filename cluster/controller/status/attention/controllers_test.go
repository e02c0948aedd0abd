package attention

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

func voters(n int) (all []cluster.Controller) {
	for id := range uint64(n) {
		all = append(all, cluster.Controller{Role: cluster.ControllerVoter, Member: id + 1, Report: cluster.ControllerReport{Member: id + 1}})
	}
	return all
}

func TestControllers(t *testing.T) {
	type row = cluster.Controller
	for name, test := range map[string]struct {
		voters      int
		edit        func(*row) // the first
		own, quorum cluster.Cause
	}{
		"one":          {1, func(*row) {}, "", ""},
		"two":          {2, func(*row) {}, "", cluster.CauseEvenVoters},
		"three":        {3, func(*row) {}, "", ""},
		"four":         {4, func(*row) {}, "", cluster.CauseEvenVoters},
		"one leaves":   {4, func(c *row) { c.Demote = true }, "", ""},
		"down":         {3, func(c *row) { c.Down = time.Now() }, cluster.CauseControllerDown, cluster.CauseNoMargin},
		"down of five": {5, func(c *row) { c.Down = time.Now() }, cluster.CauseControllerDown, ""},
		"full disk":    {3, func(c *row) { c.Report.Cause = cluster.CauseStoreDisk }, cluster.CauseStoreDisk, cluster.CauseNoMargin},
		"slow disk":    {3, func(c *row) { c.Report.SlowDisk = time.Second }, cluster.CauseStoreSlow, ""},
		"hung disk":    {3, func(c *row) { c.Report.SlowDisk, c.Report.Cause = time.Minute, cluster.CauseNoQuorum }, cluster.CauseStoreSlow, cluster.CauseNoMargin},
		"read-only":    {3, func(c *row) { c.Report.DiskProblem, c.Report.Cause = "read-only", cluster.CauseNoQuorum }, cluster.CauseStoreDisk, cluster.CauseNoMargin},
		"outdated":     {3, func(c *row) { c.Report.Cause = cluster.CauseOutdated }, cluster.CauseOutdated, ""},
		"cut off":      {3, func(c *row) { c.Report.Cause = cluster.CauseNoQuorum }, cluster.CauseNoQuorum, cluster.CauseNoMargin},
		"one link":     {3, func(c *row) { c.Report.Unreached = []uint64{2} }, cluster.CauseUnreachable, ""},
		"no scheduler": {3, func(c *row) { c.Report.NoScheduler = true }, cluster.CauseNoScheduler, ""},
		"differs":      {3, func(c *row) { c.Report.Differing = []string{"web.listen"} }, cluster.CauseSettings, ""},
		"invalid file": {3, func(c *row) { c.Report.FileProblem = "line 3" }, cluster.CauseSettings, ""},
		"adopts":       {3, func(c *row) { c.Report.Differing, c.Task.Kind = []string{"web.listen"}, cluster.TaskAdopt }, "", ""},
		"not promoted": {2, func(c *row) { *c = row{Role: cluster.ControllerPromoting, Problem: "late"} }, cluster.CauseFailed, ""},
		"not erased":   {4, func(c *row) { *c = row{Role: cluster.ControllerRemoved, Demote: true} }, cluster.CauseStuck, ""},
	} {
		all := voters(test.voters)
		test.edit(&all[0])
		var got [2]cluster.Cause
		for i, c := range []*cluster.Concern{Controller(all[0], cluster.Node{State: cluster.NodeMissing}, all), Quorum(all)} {
			if c != nil {
				got[i] = c.Cause
			}
		}
		if want := [2]cluster.Cause{test.own, test.quorum}; got != want {
			t.Errorf("%s: the causes are %q, want %q", name, got, want)
		}
	}
}

func TestAdviceForARenumberedController(t *testing.T) {
	all := voters(3)
	all[0].Down, all[0].Addresses.API = time.Now(), "192.0.2.1:8889"
	for _, test := range []struct {
		state    cluster.NodeState
		underlay string
		want     bool
	}{
		{cluster.NodeReady, "192.0.2.2", true},
		{cluster.NodeReady, "192.0.2.1", false},
		{cluster.NodeMissing, "192.0.2.2", false},
	} {
		n := cluster.Node{State: test.state, Underlay: []netip.Addr{netip.MustParseAddr(test.underlay)}}
		if advice := Controller(all[0], n, all).Next.Advice; strings.Contains(advice, "init --address") != test.want {
			t.Errorf("%+v: the advice is %q", test, advice)
		}
	}
}
