package recoverytest

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
)

type invariant string

const (
	restorable  invariant = "a backup stays until it is purged, or its retention and the time for undoing have run out"
	neverEmpty  invariant = "an instance whose data can be restored starts empty only on request"
	oneInstant  invariant = "a restore gives all writable data from one instant, the newest for latest, and changes nothing else"
	soundAdvice invariant = "the first recommended command works, and gives up nothing that could be restored"
	tidy        invariant = "at most one copy runs, and no mark is left behind"
	expectation invariant = "a step that ends in ! succeeds"
)

// undoTime is how long a backup that has left the list stays in its repository.
const undoTime = 7 * day

// datum is the content of a volume or a VOLUME directory. Its line is drawn when a node creates it
// empty, and travels with the content. An instance writes the same version to all its data.
type datum struct{ line, version int }

func (d datum) String() string { return fmt.Sprintf("data %d version %d", d.line, d.version) }

// dataCopy is a snapshot or a backup.
type dataCopy struct {
	kind, id string
	manifest string // its id in the repository
	number   int
	taken    time.Time
	parts    map[string]datum // by id

	// of backups
	listed          bool
	seen            time.Time // when it was last listed
	deleted, purged bool      // by the user
}

func (c *dataCopy) String() string {
	if c == nil {
		return "no snapshot or backup"
	}
	return fmt.Sprint(c.kind, " ", c.number)
}

func (c *dataCopy) holds(line int) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(c.parts)), func(d datum) bool { return d.line == line })
}

// loss records data that was on a node when that was marked as lost.
type loss struct {
	node       string // empty once it has returned
	restorable bool   // it had a backup
}

// oracle follows the data on the nodes and the user's requests, and judges the controller. From the
// store it reads only which resources exist, where they are, and what is mounted.
//
// Data is held by a volume, or by an instance for its VOLUME. Their names never coincide.
type oracle struct {
	mu    sync.Mutex // not needed while the bubble is idle
	store store.Store

	lines, versions int
	content         map[string]datum     // by the id of its holder, even if that has lost it
	expected        map[string]int       // the line that the user expects, by the name of its holder
	alive           map[int]time.Time    // when each line last had a holder
	lost            map[int]loss         // by line, until it is restored
	copies          []*dataCopy          // oldest first
	restored        map[string]*dataCopy // the sources of this step's restores, by holder
	recovered       map[string]recovered // by holder, until its next write

	steps   int // that have begun
	log     []string
	broken  invariant
	problem string
}

// recovered is lost data for which the controller has chosen a copy.
type recovered struct {
	last int // version before the loss
	from *dataCopy
}

func newOracle(db store.Store) *oracle {
	return &oracle{store: db, content: map[string]datum{}, expected: map[string]int{}, alive: map[int]time.Time{}, lost: map[int]loss{}, recovered: map[string]recovered{}}
}

func (o *oracle) lock() (unlock func()) {
	o.mu.Lock()
	return o.mu.Unlock
}

func (o *oracle) note(format string, args ...any) {
	o.log = append(o.log, fmt.Sprintf(format, args...))
}

// fail records the first broken invariant.
func (o *oracle) fail(broken invariant, format string, args ...any) {
	if o.broken == "" {
		o.broken, o.problem = broken, fmt.Sprintf(format, args...)
	}
}

// holder is a volume, or an instance whose VOLUME no volume covers.
type holder struct {
	id, name, node string
	datum
}

// holders lists those that have had data, and are not being deleted.
func (o *oracle) holders() (all []holder) {
	r := o.store.Latest()
	for v := range state.Volumes.All(r) {
		if v.State != cluster.VolumeDeleting {
			all = append(all, holder{v.ID, v.Name, v.Node, o.content[v.ID]})
		}
	}
	for i := range state.Instances.All(r) {
		covered := slices.ContainsFunc(state.MountsOf(r, i.ID), func(m state.Mount) bool { return m.Place.Target == volumePath && m.Volume.Made })
		if i.Desired != cluster.WantDeleted && !covered {
			all = append(all, holder{i.ID, i.Name, i.Node, o.content[i.ID]})
		}
	}
	return slices.DeleteFunc(all, func(h holder) bool { return h.line == 0 })
}

func (o *oracle) nameOf(id string) string {
	if v := state.Volumes.Peek(o.store.Latest(), id); v != nil {
		return v.Name
	}
	return state.InstanceName(o.store.Latest(), id)
}

// created returns the content of a holder that begins empty.
func (o *oracle) created(id string) datum {
	o.lines++
	o.content[id] = datum{line: o.lines}
	return o.content[id]
}

// filled passes a VOLUME's line to the volume that covers it. What stays beneath is other data.
func (o *oracle) filled(v payload.Volume, i *instance, d datum) (volume, beneath datum) {
	o.content[v.ID], o.expected[v.Name] = d, d.line
	delete(o.expected, i.Name)
	return d, datum{o.created(i.Instance).line, d.version}
}

func (o *oracle) write(n *node, i *instance) {
	o.versions++
	row, _ := state.PeekInstance(o.store.Latest(), i.Instance)
	for id, in := range n.writable(i) {
		if in[id] = (datum{in[id].line, o.versions}); row.Node == n.id {
			o.content[id] = in[id]
			delete(o.lost, in[id].line)
		}
	}
}

// started judges the data with which an instance starts.
func (o *oracle) started(n *node, i *instance) {
	for id, in := range n.writable(i) {
		name, d := o.nameOf(id), in[id]
		o.note("    %s starts on %s with %v in %s", i.Name, n.name, d, name)
		o.checkExpected(name, d)
		if slices.ContainsFunc(i.Volumes, func(v payload.Volume) bool { return v.ID == id && v.Target == volumePath }) {
			o.checkExpected(i.Name, d)
			delete(o.expected, i.Name)
		}
		o.expected[name] = d.line
		for other := range n.writable(i) {
			o.checkSameInstant(id, other)
		}
		delete(o.recovered, id)
	}
}

func (o *oracle) checkExpected(name string, d datum) {
	line := o.expected[name]
	if _, lost := o.lost[line]; d.version == 0 && line != 0 && line != d.line && (!lost || o.awaitsRestore(line)) {
		o.fail(neverEmpty, "%s is empty, and should have data %d", name, line)
	}
}

// checkSameInstant requires that data which was lost together is recovered from one copy.
func (o *oracle) checkSameInstant(one, other string) {
	if a, b := o.recovered[one], o.recovered[other]; a.from != nil && b.from != nil && a.last == b.last && a.from != b.from {
		o.fail(oneInstant, "%s is recovered from %v, and %s from %v", o.nameOf(one), a.from, o.nameOf(other), b.from)
	}
}

// awaitsRestore reports whether a line is lost, and has had a backup since then.
func (o *oracle) awaitsRestore(line int) bool { return o.lost[line].restorable && o.backedUp(line) }

func (o *oracle) backedUp(line int) bool {
	return slices.ContainsFunc(o.copies, func(c *dataCopy) bool { return c.holds(line) && o.isListed(c) })
}

// isListed reports whether a copy is a ready backup. One whose result was lost gets a new id when
// the controller finds it in the repository.
func (o *oracle) isListed(c *dataCopy) bool {
	if c.kind == "backup" && c.seen.IsZero() {
		for b := range state.Backups.All(o.store.Latest()) {
			if b.Origin == c.manifest {
				c.id = b.ID
			}
		}
	}
	b := state.Backups.Peek(o.store.Latest(), c.id)
	return b != nil && b.State == cluster.CopyReady
}

// lose records the loss of a node, and returns the holders of its data.
func (o *oracle) lose(node string) (lost []holder) {
	defer o.lock()()
	for _, h := range o.holders() {
		if h.node == node && o.lost[h.line].node != node {
			o.lost[h.line] = loss{node, o.backedUp(h.line)}
		}
		if o.lost[h.line].node == node {
			lost = append(lost, h)
		}
	}
	return lost
}

// returned records that a node is back, with the volumes that are still recorded on it.
func (o *oracle) returned(node string) {
	for line, l := range o.lost {
		if l.node == node {
			o.lost[line] = loss{restorable: l.restorable}
		}
	}
	for _, h := range o.holders() {
		if h.node == node {
			delete(o.lost, h.line)
		}
	}
}

// giveUp records that the user no longer expects the data of some holders, and returns a function
// that takes this back.
func (o *oracle) giveUp(names ...string) (undo func()) {
	defer o.lock()()
	before := only(o.expected, names)
	for _, name := range names {
		delete(o.expected, name)
	}
	return func() {
		defer o.lock()()
		maps.Copy(before, o.expected)
		o.expected = before
	}
}

func (o *oracle) copy(id string) *dataCopy {
	if at := slices.IndexFunc(o.copies, func(c *dataCopy) bool { return c.id == id || o.isListed(c) && c.id == id }); at >= 0 {
		return o.copies[at]
	}
	return nil
}

// copied records a snapshot or backup. A repeated task replaces it.
func (o *oracle) copied(kind, id string, parts []cluster.Part, data []datum) {
	c := o.copy(id)
	if c == nil {
		c = &dataCopy{kind: kind, id: id, manifest: id, number: len(o.copies) + 1}
		o.copies = append(o.copies, c)
	}
	c.taken, c.parts = time.Now(), map[string]datum{}
	for k, part := range parts {
		c.parts[part.ID] = data[k]
	}
	o.note("    %v has %v", c, data)
}

// restore returns what a holder has after a restore. If another holder has the same line, the two
// part ways. from is nil for deleted data.
func (o *oracle) restore(n *node, id string, d datum, from *dataCopy) datum {
	o.note("    %s gets %v on %s", o.nameOf(id), d, n.name)
	if slices.ContainsFunc(o.holders(), func(h holder) bool { return h.line == d.line && h.id != id }) {
		d.line = o.created(id).line
	}
	o.content[id], o.expected[o.nameOf(id)], o.restored[id] = d, d.line, from
	if r := o.recovered[id]; r.last != 0 && r.from == nil {
		o.recovered[id] = recovered{r.last, from}
	} else {
		delete(o.recovered, id)
	}
	delete(o.lost, d.line)
	return d
}
