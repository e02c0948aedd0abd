package usecase

import (
	"iter"
	"slices"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// missed is a VM with a volume on the first of two nodes, and a backup of the store with them.
type missed struct {
	*world
	vm             cluster.Instance
	data           cluster.Volume
	source, target string
	backup         iter.Seq2[store.RawRow, error]
}

const movedToken = 7

func (w *world) beforeMissedMove(prepare func(*world)) missed {
	m := missed{world: w, vm: w.machine(), source: w.fake.order[0]}
	w.attach("data", "vm", cluster.VolumeAttaching)
	m.data = w.untilVolume("data", cluster.VolumeAttached)
	prepare(w)
	m.target = w.fake.addNode(2)
	w.untilNode(m.target, cluster.NodeReady)
	w.fake.with(func() { w.fake.nodes[m.source].kept = []string{m.data.ID} })
	m.backup = w.backUp()
	return m
}

// moveVolume and moveVM change the nodes as a move after the backup would have.
func (m missed) moveVolume() {
	m.fake.with(func() {
		source, target := m.fake.nodes[m.source], m.fake.nodes[m.target]
		source.kept, target.kept, target.tokens = nil, source.kept, map[string]uint64{m.data.ID: movedToken}
	})
}

func (m missed) moveVM() {
	m.fake.with(func() {
		source, target := m.fake.nodes[m.source], m.fake.nodes[m.target]
		i := source.instances[m.vm.ID]
		delete(source.instances, m.vm.ID)
		if i.Generation++; i.State == cluster.Active {
			target.instances[m.vm.ID] = i
		} else {
			target.waiting = []string{m.vm.ID}
		}
	})
}

func (m missed) expect(vmNode string, vmState cluster.State, volumeNode string) {
	m.t.Helper()
	time.Sleep(3 * time.Minute)
	i, v := m.instance("vm"), m.onlyVolume()
	if i.Node != vmNode || i.State != vmState || v.Node != volumeNode {
		m.t.Fatalf("the VM is %s on %s (%s), and the volume on %s; want %s on %s, and %s", i.State, i.Node, i.Reason, v.Node, vmState, vmNode, volumeNode)
	}
	m.fake.with(func() {
		if !slices.Contains(m.fake.nodes[volumeNode].kept, v.ID) {
			m.t.Error("the volume was deleted")
		}
	})
}

func TestRestoredStoreFollowsMovedData(t *testing.T) {
	stop := func(w *world) { w.stopAndWait("vm") }
	for name, c := range map[string]struct {
		prepare func(*world)
		away    func(missed) string // the node that is not connected after the restore
		returns bool
		want    cluster.State
	}{
		"running":                  {prepare: func(*world) {}, want: cluster.Active},
		"stopped":                  {prepare: stop, want: cluster.Stopped},
		"the source has left":      {prepare: stop, away: func(m missed) string { return m.source }, want: cluster.Stopped},
		"the target returns later": {prepare: func(*world) {}, away: func(m missed) string { return m.target }, returns: true, want: cluster.Active},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				m := w.beforeMissedMove(c.prepare)
				m.moveVolume()
				m.moveVM()
				if c.away != nil {
					w.fake.disconnect(c.away(m))
				}
				w.restore(m.backup)
				if c.returns {
					time.Sleep(3 * time.Minute)
					if i, copies := w.instance("vm"), w.copiesOf(m.vm.ID); i.State != cluster.Missing || len(copies) != 1 {
						t.Errorf("without its target the VM is %s, and nodes have %+v", i.State, copies)
					}
					w.fake.reconnect(c.away(m))
				}
				m.expect(m.target, c.want, m.target)
				w.settle()
				m.expect(m.target, c.want, m.target)
				if v := w.onlyVolume(); v.Token != movedToken || v.Instance != m.vm.ID || w.told("Unknown") && c.want == cluster.Active {
					t.Errorf("the volume is %+v; an instance was stopped: %t", v, w.told("Unknown"))
				}
			})
		})
	}
}

func TestSettledStoreFollowsANodeThatReturnsLater(t *testing.T) {
	inWorld(t, func(w *world) {
		m := w.beforeMissedMove(func(w *world) { w.stopAndWait("vm") })
		m.moveVolume()
		m.moveVM()
		w.fake.disconnect(m.target)
		w.restore(m.backup)
		time.Sleep(time.Minute)
		w.settle()
		w.fake.reconnect(m.target)
		m.expect(m.target, cluster.Stopped, m.target)
	})
}

func TestRestoredStoreStartsAGuestThatNeverGotItsStart(t *testing.T) {
	inWorld(t, func(w *world) {
		m := w.beforeMissedMove(func(*world) {})
		m.moveVM()
		w.fake.with(func() {
			guest := w.fake.nodes[m.target].instances[m.vm.ID]
			guest.Generation, guest.State = m.vm.Generation, cluster.Stopped
		})
		w.restore(m.backup)
		m.expect(m.target, cluster.Active, m.source)
	})
}

func TestVolumeThatMovedAloneIsDetached(t *testing.T) {
	inWorld(t, func(w *world) {
		m := w.beforeMissedMove(func(*world) {})
		m.moveVolume()
		w.restore(m.backup)
		m.expect(m.source, cluster.Active, m.target)
		if v := w.onlyVolume(); v.State != cluster.VolumeAvailable {
			t.Errorf("the volume is %s", v.State)
		}
	})
}

// The source is sealed, so it still has the data. Neither copy may go before package collect has
// decided.
func TestSettlingSparesBothCopiesOfAnUnfinishedAttempt(t *testing.T) {
	inWorld(t, func(w *world) {
		m := w.beforeMissedMove(func(*world) {})
		m.moveVolume()
		w.fake.with(func() {
			source := w.fake.nodes[m.source]
			started := *source.instances[m.vm.ID]
			started.Generation++
			w.fake.nodes[m.target].instances[m.vm.ID] = &started
			source.kept, source.instances[m.vm.ID].Paused = []string{m.data.ID}, true
		})
		w.restore(m.backup)
		m.expect(m.source, cluster.Active, m.source)
		w.settle()
		m.expect(m.source, cluster.Active, m.source)
		w.fake.with(func() {
			target := w.fake.nodes[m.target]
			if i := target.instances[m.vm.ID]; len(target.kept) != 1 || i == nil || i.State != cluster.Active {
				t.Errorf("the target has the volumes %v, and the VM %+v", target.kept, i)
			}
			delete(target.instances, m.vm.ID)
		})
	})
}

func TestBothNodesKeepAVolumeUntilItsMoveHasEnded(t *testing.T) {
	inWorld(t, func(w *world) {
		m := w.beforeMissedMove(func(*world) {})
		for _, phase := range []cluster.MovePhase{cluster.MoveFinishing, cluster.MoveUndoing, cluster.MoveFailed} {
			w.write(func(tx store.Tx) error {
				return state.Moves.Put(tx, cluster.Move{ID: "m", Attempt: "a", Volumes: []string{m.data.ID}, From: m.source, To: m.target, Phase: phase})
			})
			target := w.fake.nodes[m.target]
			w.fake.with(func() { target.kept = []string{m.data.ID}; w.fake.inventory(target) })
			time.Sleep(time.Second)
			w.fake.with(func() {
				if kept := len(target.kept) > 0; kept == phase.Ended() {
					t.Errorf("%s: the target's copy is kept: %t", phase, kept)
				}
			})
		}
	})
}
