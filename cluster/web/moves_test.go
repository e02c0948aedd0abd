package web_test

import (
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/web/webtest"
)

func TestMoveAndCancel(t *testing.T) {
	t.Parallel()
	c := webtest.NewStill(t)
	c.AddMovableVolumes("data", apiservertest.Blue)
	operator, owner := database{c.AsOperator(), c, t}, database{c.AsOwner(apiservertest.Blue), c, t}

	form := operator.follow(operator.Get("/t/blue/volumes/data"), "Move…").Expect(t, 200, "node-2</option>", "move --volume data")
	if strings.Contains(form.HTML, "node-1</option>") {
		t.Error("the form offers the volume's own node")
	}
	operator.press(form, "Move", "bandwidth", "fast").Expect(t, 422, `id="problem"`, `value="fast"`)
	operator.press(form, "Move", "bandwidth", "50MiB").Expect(t, 200, "Move of volume data", "50 MiB/s")
	id := c.AdvanceMove(func(m *cluster.Move) {
		m.Phase, m.Attempts, m.Warnings = cluster.MoveCopying, 1, []string{webtest.Markup}
		m.Progress, m.Left = cluster.CopyProgress{Step: webtest.Markup, Done: 1 << 20, Total: 8 << 20}, cluster.Duration(7*time.Second)
	})

	const progress = "1.0 MiB of 8.0 MiB, 7s left"
	seen := owner.follow(owner.Get("/t/blue/volumes/data").Expect(t, 200, "is moving"), id).Expect(t, 200, progress, "<progress")
	if strings.Contains(seen.HTML, "Cancel move") {
		t.Error("an owner is offered to cancel the move")
	}
	checkPage(t, "owner", seen)
	checkPage(t, "operator", operator.Get("/moves").Expect(t, 200, "volume data", "node-2"))
	operator.Get("/nodes/node-2").Expect(t, 200, "from node-1")
	source := operator.Get("/nodes/node-1").Expect(t, 200, "to node-2", progress)
	checkPage(t, "operator", source)

	c.AdvanceMove(func(m *cluster.Move) { m.Phase, m.Reason = cluster.MovePending, "node-3 is full" })
	owner.Get("/t/blue/moves/"+id).Expect(t, 200, "only operators see the reason")
	operator.Get("/t/blue/moves/"+id).Expect(t, 200, "node-3 is full")
	operator.press(operator.follow(source, "volume data"), "Cancel move").Expect(t, 200, "is being cancelled")
	if m := made(owner.Client.Move(t.Context(), id))(t); m.Cancellable() {
		t.Errorf("after the cancellation: %+v", m)
	}
}

func TestOwnerConvertsAVolume(t *testing.T) {
	t.Parallel()
	c := webtest.NewStill(t)
	c.AddCephVolume("data", apiservertest.Blue)
	owner := database{c.AsOwner(apiservertest.Blue), c, t}

	form := owner.follow(owner.Get("/t/blue/volumes/data"), "Change storage…").Expect(t, 200, "move --volume data --storage local")
	checkPage(t, "owner", form)
	owner.press(form, "Move").Expect(t, 200, "Move of volume data", "storage local")
	id := c.AdvanceMove(func(m *cluster.Move) { m.Reason = "waiting for backup nightly" })
	owner.press(owner.Get("/t/blue/moves/"+id).Expect(t, 200, "backup nightly"), "Cancel move").Expect(t, 200, "is being cancelled")
}
