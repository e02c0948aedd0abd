package usecase

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/internal/wait"
	"github.com/ciaocloud/ciao/ssntp"
)

// fakeMovers are the nodes' side of moves, as task.MoveStep describes it. They model data as the
// number of the last write to each instance and volume. The fake cluster's lock guards them.
type fakeMovers struct {
	*fakeCluster
	random  *rand.Rand
	lossy   float64 // the share of calls that lose their request or their answer
	written map[string]int
	data    map[string]map[string]int // by node
	records map[[2]string]*moveRecord // by node and attempt
	held    []ssntp.Frame             // commands that wait for a sealed source
	steps   []task.MoveStep           // that nodes have carried out
	// before is called before a node carries out a step, which fails with its error.
	before  func(node string, step task.Move) error
	command func(ssntp.Frame) // sees each frame for a node
}

// moveRecord is a node's session or record of an attempt.
type moveRecord struct {
	task.Attempt
	ticket  task.Ticket
	session bool
	sealed  bool           // on the source
	copy    map[string]int // on the target, once it is whole
}

func (r *moveRecord) has(id string) bool {
	return slices.Contains(r.Instances, id) || slices.Contains(r.Volumes, id)
}

func newFakeMovers(f *fakeCluster, seed uint64) *fakeMovers {
	m := &fakeMovers{fakeCluster: f, random: rand.New(rand.NewPCG(seed, 1)), written: map[string]int{}}
	m.data, m.records = map[string]map[string]int{}, map[[2]string]*moveRecord{}
	f.with(func() {
		for id := range f.nodes {
			m.data[id] = map[string]int{}
		}
		f.drop = m.intercept
	})
	return m
}

func (m *fakeMovers) problem(format string, arguments ...any) {
	m.problems = append(m.problems, fmt.Sprintf(format, arguments...))
}

// write lets each running instance write to its own data and its volumes, which must be the newest.
func (m *fakeMovers) write() {
	for _, node := range m.nodes {
		for id, i := range node.instances {
			if i.State != cluster.Active || i.Kind == cluster.KindCNCI || i.sealed {
				continue
			}
			for k, part := range append([]string{id}, i.used...) {
				if has := m.data[node.id][part]; has != m.written[part] {
					m.problem("%s runs on %s with write %d of %s, and the last one is %d", id, node.id, has, part, m.written[part])
				}
				m.written[part]++
				if m.data[node.id][part] = m.written[part]; k > 0 && !slices.Contains(node.kept, part) {
					node.kept = append(node.kept, part)
				}
			}
		}
	}
}

// holders are the nodes that have the newest data of an instance or a volume in place.
func (m *fakeMovers) holders(id string) (nodes []string) {
	for node, data := range m.data {
		if has, found := data[id]; found && has == m.written[id] {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// intercept holds commands back while their subject is sealed, and erases deleted data.
func (m *fakeMovers) intercept(_ int, frame ssntp.Frame, toController bool) (dropped bool) {
	node, id, erases := m.nodes[frame.Destination.String()], "", false
	if toController || node == nil || !node.connected {
		return false
	}
	if m.command != nil {
		m.command(frame)
	}
	switch frame.Operand {
	case ssntp.Start, ssntp.Stop:
		id = subjectOf(frame).Instance
	case ssntp.Delete:
		command := subjectOf(frame)
		i := node.instances[command.Instance]
		id, erases = command.Instance, i == nil || i.Generation <= command.Generation
	case ssntp.Volume:
		order := decoded[payload.VolumeOrder](frame)
		id, erases = order.Volume.ID, order.Delete
	}
	for key, r := range m.records {
		switch {
		case key[0] != node.id || !r.has(id):
		case r.To == node.id && !r.Installed && r.copy != nil:
			m.problem("%v of %s reached the target before its data was installed", frame.Operand, id)
		case r.sealed && frame.Operand == ssntp.Delete: // it overrides the seal
			r.Instances = slices.DeleteFunc(slices.Clone(r.Instances), func(other string) bool { return other == id })
		case r.sealed:
			m.held = append(m.held, frame)
			return true
		}
	}
	if erases {
		delete(m.data[node.id], id)
	}
	return false
}

// kill ends a launcher, and with it the sessions of its attempts.
func (m *fakeMovers) kill(node string) {
	m.with(func() {
		for _, r := range m.records {
			if r.From == node || r.To == node {
				m.endSession(r.Attempt)
			}
		}
	})
	m.disconnect(node)
}

func (m *fakeMovers) endSession(a task.Attempt) {
	for _, node := range []string{a.From, a.To} {
		key := [2]string{node, a.ID}
		if r := m.records[key]; r != nil {
			if r.session = false; !r.sealed && r.copy == nil {
				delete(m.records, key)
			}
		}
	}
}

var errNoSession = cluster.WithCause(errors.New("the attempt has no session"), cluster.CauseInterrupted)

// run is a task.Runner.
func (m *fakeMovers) run(ctx context.Context, node string, request task.Request, report task.Report) (task.Result, error) {
	step, takes := *request.Move, 5*time.Millisecond
	switch step.Step {
	case task.MoveCopy:
		takes = 3 * time.Second
	case task.MoveFinish:
		takes = 500 * time.Millisecond
	}
	var err error
	for done := range int64(10) {
		if err = wait.Sleep(ctx, takes/10); err != nil {
			break
		}
		report(cluster.CopyProgress{Done: done + 1, Total: 10})
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	lost := m.random.Float64() < m.lossy
	if err != nil || !m.nodes[node].connected || lost && m.random.IntN(2) == 0 {
		if r := m.records[[2]string{node, step.Attempt}]; r != nil {
			m.endSession(r.Attempt)
		}
		return task.Result{}, task.Interrupted(errors.New("the stream broke"))
	}
	if m.before != nil {
		if err := m.before(node, step); err != nil {
			return task.Result{}, err
		}
	}
	m.steps = append(m.steps, step.Step)
	result, err := m.apply(m.nodes[node], step)
	if lost || !m.nodes[node].connected {
		return task.Result{}, task.Interrupted(errors.New("the answer was lost"))
	}
	return result, err
}

func (m *fakeMovers) apply(node *fakeNode, step task.Move) (result task.Result, err error) {
	key := [2]string{node.id, step.Attempt}
	r := m.records[key]
	switch step.Step {
	case task.MoveExpect:
		m.records[key], result.Port = newMoveRecord(step), 8897
	case task.MoveBegin:
		target := m.records[[2]string{step.Ticket.To, step.Attempt}]
		if target == nil || !target.session || target.ticket != step.Ticket || step.Address.Addr() != m.nodes[target.To].underlay {
			return result, errNoSession
		}
		m.records[key] = newMoveRecord(step)
		result.Live = !step.Options.Restart && len(step.MoveSet.Instances) > 0 &&
			!slices.ContainsFunc(step.MoveSet.Instances, func(i task.MovingInstance) bool { return i.Start.Kind != cluster.KindVM || !i.Running })
	case task.MoveCopy, task.MoveFinish:
		if r == nil || !r.session {
			return result, errNoSession
		}
		if step.Step == task.MoveFinish {
			m.seal(node, r)
		}
	case task.MoveInstall:
		return result, m.install(node, r, step.Tokens)
	case task.MoveDrop, task.MoveRelease:
		if r != nil {
			m.unseal(node, r, step.Step == task.MoveDrop)
		}
	case task.MoveForget, task.MoveDiscard:
		if result.Installed = r != nil && r.Installed; r != nil && r.Installed == (step.Step == task.MoveForget) {
			m.endSession(r.Attempt)
			delete(m.records, key)
		}
	case task.MoveList:
		for key, r := range m.records {
			if key[0] == node.id {
				result.Attempts = append(result.Attempts, r.Attempt)
			}
		}
	}
	return result, nil
}

func newMoveRecord(step task.Move) *moveRecord {
	r := &moveRecord{Attempt: task.Attempt{ID: step.Attempt, From: step.Ticket.From, To: step.Ticket.To}, ticket: step.Ticket, session: true}
	for _, i := range step.MoveSet.Instances {
		r.Instances = append(r.Instances, i.Start.Instance)
	}
	for _, part := range step.MoveSet.Volumes {
		r.Volumes = append(r.Volumes, part.Volume)
	}
	return r
}

func (m *fakeMovers) seal(node *fakeNode, r *moveRecord) {
	m.write()
	r.sealed = true
	whole := maps.Clone(m.data[node.id])
	maps.DeleteFunc(whole, func(id string, _ int) bool { return !r.has(id) })
	m.records[[2]string{r.To, r.ID}].copy = whole
	for _, id := range r.Instances {
		if i := node.instances[id]; i != nil {
			i.sealed, i.Paused = true, true
			m.report(node, i)
		}
	}
}

func (m *fakeMovers) install(node *fakeNode, r *moveRecord, tokens map[string]uint64) error {
	switch {
	case r == nil || r.copy == nil:
		return errors.New("the node has no copy")
	case r.Installed:
		return nil
	}
	r.Installed, r.Tokens = true, tokens
	maps.Copy(m.data[node.id], r.copy)
	node.kept = append(node.kept, r.Volumes...)
	return nil
}

func (m *fakeMovers) unseal(node *fakeNode, r *moveRecord, drop bool) {
	m.endSession(r.Attempt)
	delete(m.records, [2]string{node.id, r.ID})
	if drop {
		m.inventory(node) // it arrives after the commit, and still lists the moved resources
		maps.DeleteFunc(m.data[node.id], func(id string, _ int) bool { return r.has(id) })
		maps.DeleteFunc(node.instances, func(id string, _ *fakeInstance) bool { return r.has(id) })
		node.kept = slices.DeleteFunc(node.kept, r.has)
	}
	for _, id := range r.Instances {
		if i := node.instances[id]; i != nil {
			i.sealed, i.Paused = false, false
			m.report(node, i)
		}
	}
	for _, frame := range m.held {
		m.push(delivery{frame: frame})
	}
	m.held = nil
}
