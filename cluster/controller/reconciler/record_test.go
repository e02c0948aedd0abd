package reconciler

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/status/attention"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
)

func TestReportsOfLostCopiesAreStray(t *testing.T) {
	i := cluster.Instance{ID: "i", Node: "new", Generation: 3, State: cluster.Active, Desired: cluster.WantActive}
	report := payload.InstanceReport{Instance: "i", Generation: 2, State: cluster.Active}
	if _, verdict := record(i, "old", report, false, i.Changed); verdict != stray {
		t.Errorf("an old copy elsewhere: verdict %d, want stray", verdict)
	}
	report.State = cluster.Gone
	if _, verdict := record(i, "old", report, false, i.Changed); verdict != nothing {
		t.Errorf("the end of an old copy: verdict %d, want nothing", verdict)
	}
}

func TestRecord(t *testing.T) {
	const active, stopped, deleted = cluster.WantActive, cluster.WantStopped, cluster.WantDeleted
	three := 3
	tests := []struct {
		name    string
		state   cluster.State
		desired cluster.Desired
		bound   bool
		node    string // of the report; n1 is the instance's
		report  payload.InstanceReport
		verdict verdict
		want    cluster.State
	}{
		{"accepted", cluster.Scheduled, active, false, "n1", payload.InstanceReport{Generation: 2, State: cluster.Starting}, changed, cluster.Starting},
		{"accepted, in other words", cluster.Scheduled, active, false, "n1", payload.InstanceReport{Generation: 2, State: cluster.Scheduled}, changed, cluster.Starting},
		{"active at once", cluster.Scheduled, active, false, "n1", payload.InstanceReport{Generation: 2, State: cluster.Active}, changed, cluster.Active},
		{"repeated", cluster.Active, active, true, "n1", payload.InstanceReport{Generation: 2, State: cluster.Active}, nothing, cluster.Active},
		{"of an older generation", cluster.Scheduled, active, true, "n1", payload.InstanceReport{Generation: 1, State: cluster.Exited}, nothing, cluster.Scheduled},
		{"of a generation that the store has lost", cluster.Scheduled, active, true, "n1", payload.InstanceReport{Generation: 5, State: cluster.Active}, changed, cluster.Active},
		{"of another node", cluster.Active, active, true, "n2", payload.InstanceReport{Generation: 2, State: cluster.Active}, stray, cluster.Active},
		{"gone from another node", cluster.Active, active, true, "n2", payload.InstanceReport{Generation: 2, State: cluster.Gone}, nothing, cluster.Active},
		{"exited", cluster.Active, active, true, "n1", payload.InstanceReport{Generation: 2, State: cluster.Exited, ExitCode: &three}, changed, cluster.Exited},
		{"exited while it was to stop", cluster.Stopping, stopped, true, "n1", payload.InstanceReport{Generation: 2, State: cluster.Exited, ExitCode: &three}, changed, cluster.Stopped},
		{"stopped", cluster.Stopping, stopped, true, "n1", payload.InstanceReport{Generation: 2, State: cluster.Stopped}, changed, cluster.Stopped},
		{"still active while it is to stop", cluster.Stopping, stopped, true, "n1", payload.InstanceReport{Generation: 2, State: cluster.Active}, nothing, cluster.Stopping},
		{"stopped by somebody else", cluster.Active, active, true, "n1", payload.InstanceReport{Generation: 2, State: cluster.Stopped}, changed, cluster.Exited},
		{"failed", cluster.Starting, active, false, "n1", payload.InstanceReport{Generation: 2, State: cluster.Failed, Reason: "x"}, changed, cluster.Failed},
		{"refused for want of room", cluster.Starting, active, false, "n1", payload.InstanceReport{Generation: 2, State: cluster.Failed, Retry: true}, changed, cluster.Pending},
		{"refused at once for want of room", cluster.Scheduled, active, false, "n1", payload.InstanceReport{Generation: 2, State: cluster.Failed, Retry: true}, changed, cluster.Pending},
		{"refused where it has run before", cluster.Scheduled, active, true, "n1", payload.InstanceReport{Generation: 2, State: cluster.Failed, Retry: true}, changed, cluster.Failed},
		{"failed while it was to stop", cluster.Stopping, stopped, false, "n1", payload.InstanceReport{Generation: 2, State: cluster.Failed}, changed, cluster.Stopped},
		{"given up by the node that refused it", cluster.Pending, active, false, "n1", payload.InstanceReport{Generation: 2, State: cluster.Gone}, changed, cluster.Pending},
		{"late word of the node that refused it", cluster.Pending, active, false, "n1", payload.InstanceReport{Generation: 2, State: cluster.Failed, Retry: true}, nothing, cluster.Pending},
		{"back", cluster.Missing, active, true, "n1", payload.InstanceReport{Generation: 2, State: cluster.Active}, changed, cluster.Active},
		{"back, and stopped to leave its node", cluster.Missing, active, true, "n1", payload.InstanceReport{Generation: 2, State: cluster.Stopped}, changed, cluster.Pending},
		{"back without it", cluster.Missing, active, true, "n1", payload.InstanceReport{Generation: 2, State: cluster.Gone}, changed, cluster.Scheduled},
		{"back with an older start", cluster.Missing, active, true, "n1", payload.InstanceReport{Generation: 1, State: cluster.Active}, changed, cluster.Scheduled},
		{"back with an older start, unwanted", cluster.Missing, stopped, true, "n1", payload.InstanceReport{Generation: 1, State: cluster.Active}, changed, cluster.Stopping},
		{"vanished", cluster.Active, active, true, "n1", payload.InstanceReport{Generation: 2, State: cluster.Gone}, changed, cluster.Starting},
		{"vanished while it was to stop", cluster.Stopping, stopped, true, "n1", payload.InstanceReport{Generation: 2, State: cluster.Gone}, changed, cluster.Stopped},
		{"exited and tidied away", cluster.Exited, active, true, "n1", payload.InstanceReport{Generation: 2, State: cluster.Gone}, nothing, cluster.Exited},
		{"not there before its start arrived", cluster.Scheduled, active, false, "n1", payload.InstanceReport{Generation: 2, State: cluster.Gone}, nothing, cluster.Scheduled},
		{"deleted", cluster.Deleting, deleted, true, "n1", payload.InstanceReport{Generation: 2, State: cluster.Gone}, removed, cluster.Deleting},
		{"deleted before a lost generation is reported", cluster.Deleting, deleted, true, "n1", payload.InstanceReport{Generation: 5, State: cluster.Active}, changed, cluster.Deleting},
		{"late word while it is deleted", cluster.Deleting, deleted, true, "n1", payload.InstanceReport{Generation: 2, State: cluster.Active}, nothing, cluster.Deleting},
		{"started again by its engine", cluster.Active, active, true, "n1", payload.InstanceReport{Generation: 2, State: cluster.Starting}, changed, cluster.Starting},
		{"no state", cluster.Active, active, true, "n1", payload.InstanceReport{Generation: 2, State: "dancing"}, nothing, cluster.Active},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			i := cluster.Instance{State: test.state, Desired: test.desired, Bound: test.bound, Node: "n1", Generation: 2}
			got, verdict := record(i, test.node, test.report, false, time.Now())
			if verdict != test.verdict || got.State != test.want {
				t.Errorf("verdict %d, state %s; want %d, %s", verdict, got.State, test.verdict, test.want)
			}
			if verdict == changed && got.Generation < i.Generation {
				t.Errorf("the generation went back to %d", got.Generation)
			}
		})
	}
}

// Whatever is reported, an instance only goes where the state table allows, and stays with its node
// unless that has given it up.
func TestRecordKeepsToTheStateTable(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	states := cluster.States()
	desired := []cluster.Desired{cluster.WantActive, cluster.WantStopped, cluster.WantDeleted}
	for range 20_000 {
		i := cluster.Instance{
			State: states[random.IntN(len(states))], Desired: desired[random.IntN(3)], Bound: random.IntN(2) == 0,
			Node: []string{"", "n1"}[random.IntN(2)], Generation: 2,
		}
		report := payload.InstanceReport{
			Generation: uint64(1 + random.IntN(3)), State: states[random.IntN(len(states))], Retry: random.IntN(2) == 0,
		}
		got, verdict := record(i, []string{"n1", "n2"}[random.IntN(2)], report, false, time.Now())
		if !i.State.May(got.State) {
			t.Fatalf("%+v became %s by %+v", i, got.State, report)
		}
		if got.Node != i.Node && (i.State != cluster.Pending || report.State != cluster.Gone) {
			t.Fatalf("%+v lost its node by %+v", i, report)
		}
		if verdict == removed && (i.State != cluster.Deleting || report.State != cluster.Gone) {
			t.Fatalf("%+v was removed by %+v", i, report)
		}
	}
}

// The event of an instance that has no node any more says why: no node refused one that was
// evacuated.
func TestEventOfLeaving(t *testing.T) {
	for name, c := range map[string]struct {
		state               cluster.State
		reason, want, words string
	}{
		"evacuated":            {cluster.Active, "", "Moving", "has left its node and is being rescheduled."},
		"evacuated at a start": {cluster.Starting, "", "Moving", "has left its node and is being rescheduled."},
		"refused":              {cluster.Scheduled, "no room", "Refused", "refused by its node and is being rescheduled: no room"},
		"its node was lost":    {cluster.Missing, "node a was lost", "Moving", "is being rescheduled: node a was lost"},
	} {
		before := cluster.Instance{Name: "web", Node: "a", State: c.state}
		event := changeEvent(before, cluster.Instance{Name: "web", State: cluster.Pending, Reason: c.reason})
		if event.Reason != c.want || !strings.HasSuffix(event.Message, c.words) {
			t.Errorf("%s: %s %q; want %s …%q", name, event.Reason, event.Message, c.want, c.words)
		}
	}
}

// What keeps an active instance from its work is told when it begins and when it is over, and not
// with each of its words.
func TestEventOfImpairment(t *testing.T) {
	for name, c := range map[string]struct {
		desired       cluster.Desired
		before, after string
		want          string
	}{
		"it begins":        {cluster.WantActive, "", "its guest is silent", "Impaired"},
		"it changes":       {cluster.WantActive, "its guest is silent", "QEMU does not answer", ""},
		"it is over":       {cluster.WantActive, "QEMU does not answer", "", "Recovered"},
		"nothing happens":  {cluster.WantActive, "", "", ""},
		"it is to stop":    {cluster.WantStopped, "", "node a has not answered", ""},
		"it is to be gone": {cluster.WantDeleted, "QEMU does not answer", "", ""},
	} {
		instance := func(reason string) cluster.Instance {
			return cluster.Instance{Name: "web", Node: "a", State: cluster.Active, Desired: c.desired, Reason: reason}
		}
		event := changeEvent(instance(c.before), instance(c.after))
		if event.Reason != c.want || c.want != "" && !strings.Contains(event.Message, c.before+c.after) {
			t.Errorf("%s: %s %q; want %q", name, event.Reason, event.Message, c.want)
		}
	}
}

// A restart is told once, with how the run before ended if that is known, and not as another start.
func TestEventOfRestart(t *testing.T) {
	at := func(state cluster.State, restarts int, reason string) cluster.Instance {
		return cluster.Instance{ID: "i", Name: "web", Node: "a", Generation: 1, Desired: cluster.WantActive, State: state, Restarts: restarts, Reason: reason}
	}
	const ended = "exited with code 1; starts again in 1s"
	for name, c := range map[string]struct {
		before, after cluster.Instance
		reason, words string
	}{
		"it waits":                          {at(cluster.Active, 1, ""), at(cluster.Starting, 2, ended), "Restarted", "(restart 2): " + ended},
		"it runs again":                     {at(cluster.Starting, 2, ended), at(cluster.Active, 2, ""), "", ""},
		"it ran again before that was told": {at(cluster.Active, 0, ""), at(cluster.Active, 1, ""), "Restarted", "(restart 1)"},
		"its first start":                   {at(cluster.Starting, 0, ""), at(cluster.Active, 0, ""), "Started", "is active."},
	} {
		report := payload.InstanceReport{Instance: "i", Generation: 1, State: c.after.State, Restarts: c.after.Restarts, Reason: c.after.Reason}
		after, verdict := record(c.before, "a", report, false, time.Now())
		if verdict != changed || after.Restarts != c.after.Restarts || after.Reason != c.after.Reason {
			t.Errorf("%s: %+v", name, after)
		}
		event := changeEvent(c.before, after)
		if event.Reason != c.reason || !strings.HasSuffix(event.Message, c.words) {
			t.Errorf("%s: %s %q; want %s …%q", name, event.Reason, event.Message, c.reason, c.words)
		}
	}
}

// Where another instance would start again or move, one that runs once has a result.
func TestRecordOfAnInstanceThatRunsOnce(t *testing.T) {
	for _, test := range []struct {
		name   string
		state  cluster.State
		report payload.InstanceReport
		want   cluster.State
	}{
		{"vanished", cluster.Active, payload.InstanceReport{State: cluster.Gone}, cluster.Failed},
		{"its node is back without it", cluster.Missing, payload.InstanceReport{State: cluster.Gone}, cluster.Failed},
		{"evacuated", cluster.Stopping, payload.InstanceReport{State: cluster.Stopped}, cluster.Failed},
		{"finished just before the evacuation", cluster.Stopping, payload.InstanceReport{State: cluster.Exited, ExitCode: new(0)}, cluster.Exited},
		{"and then the stop arrives", cluster.Exited, payload.InstanceReport{State: cluster.Stopped}, cluster.Exited},
		{"refused before it ran", cluster.Starting, payload.InstanceReport{State: cluster.Failed, Retry: true}, cluster.Pending},
	} {
		i := cluster.Instance{Node: "n1", State: test.state, Desired: cluster.WantActive, Spec: cluster.WorkloadSpec{OnExit: cluster.RunOnce}}
		if test.state == cluster.Exited {
			i.ExitCode = new(0)
		}
		if got, _ := record(i, "n1", test.report, false, time.Now()); got.State != test.want || (got.ExitCode != nil) != (test.want == cluster.Exited) {
			t.Errorf("%s: %s with exit code %v, want %s", test.name, got.State, got.ExitCode, test.want)
		}
	}
	sent := cluster.Instance{Node: "n1", State: cluster.Scheduled, Desired: cluster.WantActive, Spec: cluster.WorkloadSpec{OnExit: cluster.RunOnce}}
	if next := decide(sent, memory{}, surroundings{leaving: true}, Timing{}, time.Now()); next.state != cluster.Stopping {
		t.Errorf("an evacuation moves an instance that may have started: %+v", next)
	}
}

func TestSlowCrashLoopNeedsAttention(t *testing.T) {
	for name, c := range map[string]struct {
		period  time.Duration
		routine bool // it exits with code 0
		want    bool
	}{
		"every 70 seconds":       {period: 70 * time.Second, want: true},
		"every half hour":        {period: 30 * time.Minute, want: true},
		"every week":             {period: 7 * 24 * time.Hour},
		"a burst at its start":   {period: time.Second},
		"an exit with 0 by plan": {period: 70 * time.Second, routine: true},
	} {
		now := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
		i := cluster.Instance{State: cluster.Active, Desired: cluster.WantActive, Node: "n1", Generation: 1, Changed: now}
		report := payload.InstanceReport{Generation: 1, State: cluster.Active}
		for range 4 {
			if now = now.Add(c.period); c.period > time.Minute { // its node forgives what precedes a steady run
				report.Forgiven = report.Restarts
			}
			if report.Restarts++; c.routine {
				report.Forgiven++
			}
			i, _ = record(i, "n1", report, false, now)
		}
		before, after := attention.Instance(i, attention.DataIntact, now.Add(59*time.Minute)), attention.Instance(i, attention.DataIntact, now.Add(61*time.Minute))
		if (before != nil) != c.want || after != nil {
			t.Errorf("%s: %+v within an hour of the last crash, and %+v afterwards", name, before, after)
		}
	}
}
