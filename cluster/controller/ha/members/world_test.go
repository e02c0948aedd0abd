package members

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/loop/looptest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

const version = "1.0"

// machine is a node, whose id is its name. Its launcher carries out tasks as the real one does.
type machine struct {
	name      string
	addresses cluster.ControllerAddresses
	off       bool
	idle      bool   // its launcher begins no task
	member    uint64 // of the store on its disk
	hasKey    bool
	restarts  int
	missing   int // images
	differs   bool
	typo      string // in its cluster file
	stubborn  bool   // it differs even after it has adopted the settings
}

// world is a cluster with a real Manager on each machine, and a model of the store's membership
// that fails the test at any unsafe change. It begins with a lone controller on machine a.
type world struct {
	t        *testing.T
	db       *store.DB
	machines []*machine
	cut      map[[2]string]bool // between the stores of two machines, in order of names
	shared   bool
	members  []Member
	lastID   uint64
	revoked  []string

	leader *machine
	round  loop.Round
	// crashes says whether the leader dies right after a change of the membership.
	crashes func() bool
	// slow says whether a launcher lets this second go by.
	slow func() bool
}

func inWorld(t *testing.T, test func(*world)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		db := looptest.Open(t)
		never := func() bool { return false }
		w := &world{t: t, db: db, cut: map[[2]string]bool{}, lastID: 1, crashes: never, slow: never}
		for i, name := range strings.Split("abcdefgh", "") {
			host := netip.AddrFrom4([4]byte{192, 0, 2, byte(i + 1)})
			at := func(port int) string { return fmt.Sprint(host, ":", port) }
			w.machines = append(w.machines, &machine{name: name, addresses: cluster.ControllerAddresses{API: at(8889), Scheduler: at(8888), Store: at(8896)}})
			w.editNode(name, func(n *cluster.Node) {
				*n = cluster.Node{ID: name, Hostname: name + ".example.org", State: cluster.NodeReady, Version: version, Underlay: []netip.Addr{host}}
				n.Features = []cluster.Feature{cluster.FeatureControllers}
			})
		}
		first := w.machines[0]
		first.member, first.hasKey = 1, true
		w.members = []Member{{ID: 1, Address: first.addresses.Store, Started: true}}
		test(w)
	})
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) write(change func(store.Tx) error) error {
	_, err := w.db.Update(w.t.Context(), change)
	return err
}

func (w *world) editNode(id string, edit func(*cluster.Node)) {
	w.must(w.write(func(tx store.Tx) error {
		n, _ := state.Nodes.Get(tx, id)
		edit(&n)
		return state.Nodes.Put(tx, n)
	}))
}

func (w *world) deleteNode(id string) error {
	return w.write(func(tx store.Tx) error { return errors.Join(Release(tx, id), state.Nodes.Delete(tx, id)) })
}

func (w *world) at(name string) *machine { return w.machines[name[0]-'a'] }

func (w *world) row(name string) cluster.Controller {
	row, _ := state.Controllers.Get(w.db.Latest(), name)
	return row
}

func (w *world) power(name string, on bool) {
	w.at(name).off = !on
	if state.Nodes.Has(w.db.Latest(), name) {
		w.editNode(name, func(n *cluster.Node) {
			if n.State = cluster.NodeMissing; on {
				n.State = cluster.NodeReady
			}
		})
	}
}

// changeSettings makes the settings of machines differ from the cluster's.
func (w *world) changeSettings(names ...string) {
	for _, name := range names {
		w.at(name).differs = true
	}
	w.must(w.write(func(tx store.Tx) error {
		return state.ControllerSettings.Put(tx, state.SettingsRow{Key: "cluster", Sealed: fmt.Append(nil, tx.Revision())})
	}))
}

func (w *world) manager(on *machine) *Manager {
	m := &Manager{
		Store:        w.db,
		Self:         on.name,
		Version:      version,
		Addresses:    on.addresses,
		AuthorityKey: func() ([]byte, error) { return []byte("key"), nil },
		Settings: func(context.Context) (cluster.ControllerSettings, error) {
			return cluster.ControllerSettings{APINames: []string{"cloud.example.org"}}, nil
		},
		Probe:  w.probe,
		Revoke: func(id string) error { w.revoked = append(w.revoked, id); return nil },
	}
	if w.shared {
		m.Raft = raft{w, on}
	}
	return m
}

// api is the controller that requests go to.
func (w *world) api() *Manager {
	if w.leader == nil {
		return w.manager(w.machines[0])
	}
	return w.manager(w.leader)
}

func (w *world) memberAt(id uint64) int {
	return slices.IndexFunc(w.members, func(m Member) bool { return m.ID == id })
}

func (w *world) runs(m *machine) bool { return !m.off && w.memberAt(m.member) >= 0 }

func (w *world) votes(m *machine) bool { return w.runs(m) && !w.members[w.memberAt(m.member)].Learner }

func (w *world) reaches(from *machine, id uint64) bool {
	return slices.ContainsFunc(w.machines, func(to *machine) bool {
		return to.member == id && w.runs(to) && !w.cut[[2]string{min(from.name, to.name), max(from.name, to.name)}]
	})
}

func (w *world) voters() []Member {
	return slices.DeleteFunc(slices.Clone(w.members), func(m Member) bool { return m.Learner })
}

func (w *world) hasQuorum(m *machine) bool {
	reached := slices.DeleteFunc(w.voters(), func(voter Member) bool { return !w.reaches(m, voter.ID) })
	return w.runs(m) && 2*len(reached) > len(w.voters())
}

func (w *world) probe(_ context.Context, address string) (cluster.ControllerReport, error) {
	m := w.machines[slices.IndexFunc(w.machines, func(m *machine) bool { return m.addresses.API == address })]
	if !w.runs(m) {
		return cluster.ControllerReport{}, cluster.ErrUnavailable
	}
	report := cluster.ControllerReport{Node: m.name, Version: version, Member: m.member, MissingImages: m.missing, Identities: []string{"controller-" + m.name}}
	report.Unreached, report.FileProblem = w.unreached(m), m.typo
	if !w.hasQuorum(m) {
		report.Cause, report.Reason = cluster.CauseNoQuorum, "no quorum"
	}
	if m.differs {
		report.Differing = []string{"scheduler.placement"}
	}
	return report, nil
}

func (w *world) unreached(m *machine) (ids []uint64) {
	for _, other := range w.members {
		if !w.reaches(m, other.ID) {
			ids = append(ids, other.ID)
		}
	}
	return ids
}

// raft is the membership as one machine has it.
type raft struct {
	w  *world
	on *machine
}

func (r raft) ID() uint64    { return r.on.member }
func (r raft) Token() string { return "token" }

func (r raft) Members(context.Context) ([]Member, error) { return slices.Clone(r.w.members), nil }

func (r raft) AddLearner(_ context.Context, address string) (uint64, error) {
	w := r.w
	if len(w.members)-len(w.voters()) >= maxLearners || slices.ContainsFunc(w.members, func(m Member) bool { return m.Address == address }) {
		w.t.Errorf("%s was added to %+v", address, w.members)
	}
	w.lastID++
	w.members = append(w.members, Member{ID: w.lastID, Address: address, Learner: true})
	return w.lastID, r.changed()
}

func (r raft) Promote(_ context.Context, id uint64) error {
	w := r.w
	w.members[w.memberAt(id)].Learner = false
	for _, voter := range w.voters() {
		for _, m := range w.machines {
			if w.votes(m) && !w.reaches(m, voter.ID) {
				w.t.Errorf("member %d got a vote although %s does not reach member %d", id, m.name, voter.ID)
			}
		}
	}
	return r.changed()
}

func (r raft) Remove(_ context.Context, id uint64) error {
	w := r.w
	for _, m := range w.machines {
		if m.member == id && (m == r.on || w.row(m.name).Role == cluster.ControllerVoter && !w.row(m.name).Demote) {
			w.t.Errorf("%s was removed by %s: %+v", m.name, r.on.name, w.row(m.name))
		}
	}
	w.members = slices.Delete(w.members, w.memberAt(id), w.memberAt(id)+1)
	return r.changed()
}

func (r raft) changed() error {
	if !slices.ContainsFunc(r.w.machines, func(m *machine) bool { return r.w.votes(m) && r.w.hasQuorum(m) }) {
		r.w.t.Errorf("a step has cost the quorum: %+v", r.w.members)
	}
	if r.w.crashes() {
		r.w.round = nil
	}
	return nil
}

// elect keeps or finds a leader; false if there can be none.
func (w *world) elect() bool {
	able := func(m *machine) bool {
		return w.votes(m) && w.hasQuorum(m) && Stands(w.db.Latest(), m.name, w.unreached(m))
	}
	if w.round != nil && able(w.leader) {
		return true
	}
	at := slices.IndexFunc(w.machines, able)
	if w.round = nil; at < 0 {
		return false
	}
	w.leader = w.machines[at]
	w.round = w.api().rounds(w.db)
	w.must(w.write(func(tx store.Tx) error {
		return state.Offices.Put(tx, state.Office{Key: state.Leader, Holder: w.leader.addresses.API})
	}))
	return true
}

// pass lets seconds go by. In each the leader has a round, and each launcher makes an attempt.
func (w *world) pass(seconds int) {
	w.t.Helper()
	for range seconds {
		time.Sleep(probeInterval)
		if !w.elect() {
			continue
		}
		_, err := w.round(w.t.Context())
		w.must(err)
		if adopting := load(w.db.Latest()).where(isAdopting); len(adopting) > 1 {
			w.t.Errorf("%s restart at once", adopting.names())
		}
		for _, m := range w.machines {
			if task := w.row(m.name).Task; task.ID != "" && !m.off && !m.idle && !w.slow() {
				w.work(m, task.ID)
			}
		}
	}
}

func (w *world) post(name string, p api.TaskProgress) api.TaskOrder {
	w.t.Helper()
	order, err := w.api().Task(w.t.Context(), name, p)
	w.must(err)
	return order
}

func (w *world) work(m *machine, id string) {
	order := w.post(m.name, api.TaskProgress{ID: id, Addresses: m.addresses})
	if order.Kind == "" || order.Wait != "" {
		return
	}
	switch order.Kind {
	case cluster.TaskShare:
		w.shared, w.round = true, nil
	case cluster.TaskJoin:
		member := &w.members[slices.IndexFunc(w.members, func(member Member) bool { return member.Address == m.addresses.Store })]
		m.member, m.hasKey, m.differs, member.Started = member.ID, order.Join.AuthorityKey == "key", false, true
	case cluster.TaskAdopt:
		m.differs, m.restarts = m.stubborn, m.restarts+1
	case cluster.TaskErase:
		if w.runs(m) {
			w.t.Errorf("%s erases the store of a member", m.name)
		}
		m.member, m.hasKey = 0, false
	}
	w.post(m.name, api.TaskProgress{ID: id, Done: true})
}

func (w *world) promote(names ...string) {
	w.t.Helper()
	_, err := w.api().Promote(w.t.Context(), names)
	w.must(err)
}

func (w *world) demote(name string) error { return w.api().Demote(w.t.Context(), name) }

// grow promotes nodes, and gives them time.
func (w *world) grow(names ...string) {
	w.t.Helper()
	w.promote(names...)
	w.pass(30)
}

func (w *world) status(name string) Status {
	w.t.Helper()
	s, err := w.api().Show(w.t.Context(), name)
	w.must(err)
	return s
}

// expect compares the roles, as in "a:voter b:learner".
func (w *world) expect(want string) {
	w.t.Helper()
	var roles []string
	for row := range state.Controllers.All(w.db.Latest()) {
		roles = append(roles, row.Node+":"+string(row.Role))
	}
	if got := strings.Join(roles, " "); got != want {
		w.t.Fatalf("the controllers are %q, want %q", got, want)
	}
}

func (w *world) refused(err, class error, says string) {
	w.t.Helper()
	if !errors.Is(err, class) || !strings.Contains(err.Error(), says) {
		w.t.Errorf("got %v, want %v that says %q", err, class, says)
	}
}

func (w *world) waits(name, says string) {
	w.t.Helper()
	if got := w.status(name).Waiting; !strings.Contains(got, says) {
		w.t.Errorf("%s waits because %q, want %q", name, got, says)
	}
}

func (w *world) events(reason string) (count int) {
	for row := range state.Events.All(w.db.Latest()) {
		if row.Reason == reason {
			count++
		}
	}
	return count
}
