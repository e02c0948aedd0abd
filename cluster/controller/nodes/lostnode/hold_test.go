package lostnode

import (
	"strings"
	"testing"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
)

func TestPlainAbandonStartsNothingEmptyThatHasABackup(t *testing.T) {
	w := newWorld(t)
	db, asleep := w.instance("db", withImageVolume), w.instance("asleep", vm, stopped)
	crashed := w.instance("crashed", withImageVolume, func(i *cluster.Instance) { i.State = cluster.Failed })
	done := w.instance("done", withImageVolume, func(i *cluster.Instance) { i.State = cluster.Exited })
	moved, shared, unsaved := w.instance("moved", vm), w.instance("shared", vm), w.instance("unsaved", withImageVolume)
	moved.Node = uuid.NewString() // it was restored after an earlier loss, and not backed up since
	for n, i := range []cluster.Instance{db, asleep, crashed, done, moved} {
		w.backUp(n+1, &i, nil)
	}
	w.backUp(6, &shared, nil, func(b *cluster.Backup) { b.Parts[0].Role = cluster.PartVariables })

	if got := w.abandon(false).Unrestored; len(got) != 7 || !strings.Contains(strings.Join(got, "\n"), "instance db of tenant blue: it has a backup") {
		t.Errorf("unrestored: %q", got)
	}
	w.expect(map[string]string{
		"db": "stopped", "asleep": "stopped", "crashed": "stopped", "done": "stopped", "moved": "stopped", "shared": "pending", "unsaved": "pending",
	})
	startEvent := func(i cluster.Instance) string {
		i, _ = state.Instances.Get(w.db.Latest(), i.ID)
		return EmptyStartEvent(w.db.Latest(), i).Message
	}
	if got := startEvent(db); !strings.Contains(got, "backup at-1") || startEvent(unsaved) != "" {
		t.Errorf("a start of db says %q, and one of unsaved %q", got, startEvent(unsaved))
	}

	if report := w.abandon(true); report.Restored != 5 || len(report.Unrestored) > 0 {
		t.Errorf("got %+v", report)
	}
	w.expect(map[string]string{
		"db": "pending from at-1", "asleep": "stopped from at-2", "crashed": "pending from at-3", "done": "stopped from at-4",
		"moved": "pending from at-5", "shared": "pending", "unsaved": "pending",
	})
	if i, _ := state.Instances.Get(w.db.Latest(), asleep.ID); i.Reason != "" || i.Cause != "" {
		t.Errorf("asleep still has the reason %q", i.Reason)
	}
}
