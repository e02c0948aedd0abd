package launcher

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
)

func TestOutboxHoldsBackOnlyRoutineNews(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOutbox(holdTime)
		expect := func(want ...string) {
			t.Helper()
			o.mu.Lock()
			defer o.mu.Unlock()
			var sent []string
			for len(o.order) > 0 {
				switch _, body := o.nextInstance(); body := body.(type) {
				case payload.InstanceReport:
					sent = append(sent, fmt.Sprint(body.Instance, " ", body.State))
				case payload.Progress:
					sent = append(sent, body.Instance+" "+body.Step)
				}
			}
			if !slices.Equal(sent, want) {
				t.Errorf("sent %q, want %q", sent, want)
			}
		}
		for _, id := range []string{"quick", "slow", "troubled", "data"} {
			o.report(payload.InstanceReport{Instance: id, State: cluster.Starting})
			o.step(payload.Progress{Instance: id, Step: "create"})
		}
		expect()
		o.report(payload.InstanceReport{Instance: "quick", State: cluster.Active})
		o.report(payload.InstanceReport{Instance: "troubled", State: cluster.Starting, Reason: "no image"})
		o.report(payload.InstanceReport{Instance: "data", State: cluster.Starting, ImageVolumes: cluster.HasImageVolumes})
		expect("quick active", "troubled starting", "data starting")
		time.Sleep(holdTime)
		synctest.Wait()
		expect("slow starting", "slow create")
	})
}

// A scheduler that restarts meanwhile learns an instance's peers only from this report.
func TestStartingReportNamesThePeers(t *testing.T) {
	s := payload.Start{Peers: "web/1"}
	if report := startingReport(&s, nil); report.Spread != s.Peers {
		t.Errorf("the report has the group %q, want %q", report.Spread, s.Peers)
	}
}
