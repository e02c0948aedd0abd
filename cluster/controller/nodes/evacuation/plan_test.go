package evacuation

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/apps/service"
)

var noon = time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)

func newItem(stage stage, name string, edits ...func(*item)) item {
	c := item{stage: stage, ids: []string{name}, members: []cluster.Stay{{Name: name}}}
	for _, edit := range edits {
		edit(&c)
	}
	return c
}

func moving(phase cluster.MovePhase, byEvacuation bool) func(*item) {
	return func(c *item) { c.move = &cluster.Move{ID: c.ids[0], Phase: phase, Evacuation: byEvacuation} }
}

func ended(phase cluster.MovePhase, cause cluster.Cause, ago time.Duration) func(*item) {
	return func(c *item) {
		c.failures = append(c.failures, cluster.Move{Phase: phase, Cause: cause, Finished: noon.Add(-ago)})
	}
}

func failed(ago time.Duration) func(*item) {
	return ended(cluster.MoveFailed, cluster.CauseInterrupted, ago)
}

func heldUp(overdueIn time.Duration) func(*item) {
	return func(c *item) { c.turn = service.Turn{Obstacle: "unready", Overdue: noon.Add(overdueIn)} }
}

func of(original string) func(*item) { return func(c *item) { c.original = []string{original} } }

func describe(d decision) string {
	var words []string
	for _, c := range d.begin {
		words = append(words, "begin "+c.ids[0])
	}
	for _, id := range d.withdraw {
		words = append(words, "withdraw "+id)
	}
	for _, id := range d.restart {
		words = append(words, "restart "+id)
	}
	for _, stay := range d.staying {
		words = append(words, fmt.Sprintf("%s stays %s", stay.Name, stay.Cause))
	}
	if d.remaining.Waiting != "" {
		words = append(words, "wait for "+d.remaining.Waiting)
	}
	if !d.due.IsZero() {
		words = append(words, "due in "+d.due.Sub(noon).String())
	}
	return strings.Join(append(words, fmt.Sprint(d.remaining.Items, " left")), ", ")
}

func TestPlan(t *testing.T) {
	refused := func(c *item) { c.refusal = fmt.Errorf("%w: no room", cluster.ErrConflict) }
	starting := func(c *item) { c.changing = noon.Add(-time.Minute) }
	stuck := func(c *item) { c.changing = noon.Add(-time.Hour) }
	inCeph := func(c *item) { c.restartable = true }
	queued := func(c *item) { c.turn.Obstacle = "another moves first" }
	notLive := ended(cluster.MoveFailed, cluster.CauseNotLive, time.Minute)
	db := func(edits ...func(*item)) item { return newItem(instances, "db", edits...) }
	data, old := newItem(volumes, "data"), newItem(snapshots, "old")

	for name, test := range map[string]struct {
		items   []item
		others  []cluster.Move
		unready bool
		want    string
	}{
		"instances first":              {items: []item{db(), newItem(instances, "vm"), data, old}, want: "begin db, begin vm, 4 left"},
		"volumes wait for their moves": {items: []item{db(moving(cluster.MoveCopying, true)), data}, want: "2 left"},
		"then volumes":                 {items: []item{data, old}, want: "begin data, 2 left"},
		"then snapshots":               {items: []item{old}, want: "begin old, 1 left"},
		"the node is not connected":    {items: []item{db()}, unready: true, want: "1 left"},
		"the source still has a copy":  {others: []cluster.Move{{Phase: cluster.MoveCommitted}}, want: "1 left"},

		"a refusal holds up nothing else": {items: []item{db(refused), data}, want: "begin data, db stays unmovable, 1 left"},
		"a refusal may pass":              {items: []item{db(refused, starting)}, want: "wait for instance db: no room, due in 4m0s, 1 left"},
		"a refusal has not passed":        {items: []item{db(refused, stuck)}, want: "db stays unmovable, 0 left"},

		"backoff":             {items: []item{db(failed(time.Minute))}, want: "db stays unmovable, due in 4m0s, 0 left"},
		"retry":               {items: []item{db(failed(firstBackoff))}, want: "begin db, 1 left"},
		"the backoff doubles": {items: []item{db(failed(time.Hour), failed(time.Minute))}, want: "db stays unmovable, due in 9m0s, 0 left"},
		"up to a limit":       {items: []item{db(failed(0), failed(0), failed(0), failed(0), failed(0))}, want: "db stays unmovable, due in 1h0m0s, 0 left"},
		"cancelled for good":  {items: []item{db(ended(cluster.MoveCancelled, "", 24*time.Hour))}, want: "db stays unmovable, 0 left"},

		"not live, with a local disk": {items: []item{db(notLive)}, want: "db stays not-live, due in 4m0s, 0 left"},
		"not live, in Ceph":           {items: []item{db(notLive, inCeph)}, want: "restart db, 1 left"},
		"interrupted, in Ceph":        {items: []item{db(failed(0), inCeph)}, want: "db stays unmovable, due in 5m0s, 0 left"},

		"another replica moves":         {items: []item{db(queued)}, want: "wait for instance db: another moves first, 1 left"},
		"a service holds up no volume":  {items: []item{db(heldUp(time.Minute)), data}, want: "begin data, wait for instance db: unready, due in 1m0s, 2 left"},
		"a service is overdue":          {items: []item{db(heldUp(0))}, want: "db stays unmovable, 0 left"},
		"the turn is lost":              {items: []item{db(heldUp(0), moving(cluster.MoveCopying, true))}, want: "withdraw db, 1 left"},
		"the last pass is not undone":   {items: []item{db(heldUp(0), moving(cluster.MoveFinishing, true))}, want: "1 left"},
		"an operator's move is not":     {items: []item{db(heldUp(0), moving(cluster.MoveCopying, false))}, want: "1 left"},
		"a snapshot awaits its subject": {items: []item{db(queued), newItem(snapshots, "own", of("db")), old}, want: "begin old, wait for instance db: another moves first, 3 left"},
		"a snapshot stays with it":      {items: []item{db(refused), newItem(snapshots, "own", of("db"))}, want: "db stays unmovable, own stays unmovable, 0 left"},
	} {
		s := situation{ready: !test.unready, items: test.items, moves: test.others, now: noon}
		for _, c := range test.items {
			if c.move != nil {
				s.moves = append(s.moves, *c.move)
			}
		}
		if got := describe(plan(s)); got != test.want {
			t.Errorf("%s: got %q, want %q", name, got, test.want)
		}
	}
}
