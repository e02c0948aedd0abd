package host

import (
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	"github.com/ciaocloud/ciao/internal/statefile"
)

// Bounds of the ledger.
const (
	maxAskers = 1024
	maxEnded  = 128 // refused and stopped placements of one asker
	maxReason = 300 // characters
	// remember is how long an ended placement is kept. It is far longer than a request can be in
	// transit, and counts only while the daemon runs, so the wall clock does not matter.
	remember = time.Hour
)

// phase is how far a placement has come. Only [record.with] moves it back.
type phase string

const (
	placing phase = "placing" // some instances may exist; the asker has not been told
	placed  phase = "placed"  // the asker may have been told that all exist
	ended   phase = "ended"   // refused or stopped: it never starts anything again
)

// record is a placement in the ledger.
type record struct {
	Phase phase `json:"phase"`
	// Containers are those that may still have an instance or a workload.
	Containers []guest         `json:"containers,omitempty"`
	Refusal    edgeapi.Refusal `json:"refusal,omitzero"` // the answer to Place, once it has ended

	changed time.Time // or when it was read from disk
}

// guest is a container of a placement.
type guest struct {
	Name     string `json:"name"`
	Instance string `json:"instance"` // name of its instance
	Image    string `json:"image"`
	Stopped  bool   `json:"stopped,omitempty"`
	// Network and DNSName are requested for its instance. Earlier releases set neither.
	Network string `json:"network,omitempty"`
	DNSName string `json:"dns_name,omitempty"`
}

func (r record) guest(name string) (guest, bool) {
	at := slices.IndexFunc(r.Containers, func(g guest) bool { return g.Name == name })
	if at < 0 {
		return guest{}, false
	}
	return r.Containers[at], true
}

// unwanted names the containers that are to be deleted.
func (r record) unwanted() (names []string) {
	for _, g := range r.Containers {
		if g.Stopped || r.Phase == ended {
			names = append(names, g.Name)
		}
	}
	return names
}

// end returns the record of the placement after its refusal.
func (r record) end(refusal edgeapi.Refusal) record {
	r.Phase, r.Refusal = ended, refusal
	r.Refusal.Reason = fmt.Sprintf("%.*s", maxReason, refusal.Reason)
	return r
}

// vanished ends a placement whose instances are gone although nobody stopped them. Either the
// operator has deleted them, or the cluster's store has lost them and may be restored.
var vanished = edgeapi.Refusal{Reason: "the placement was deleted on its host"}

// with adds the instances that the record lacks. Their asker may know of them if the ledger was
// lost, or if they vanished. The others were stopped, and came back with a late request or a
// restored store: those are deleted again, unless they have data.
func (r record) with(instances []api.Instance) record {
	unstopped := r.Phase == "" || r.Refusal == vanished
	for _, i := range instances {
		if _, known := r.guest(i.Labels[LabelName]); known {
			continue
		}
		keep := unstopped || hasData(i)
		if keep && r.Phase != placed {
			for at := range r.Containers {
				r.Containers[at].Stopped = r.Containers[at].Stopped || r.Phase == ended
			}
			r.Phase, r.Refusal = placed, edgeapi.Refusal{}
		}
		r.Containers = append(r.Containers, guest{Name: i.Labels[LabelName], Instance: i.Name, Stopped: !keep, Network: i.Network, DNSName: i.DNSName})
	}
	return r
}

// spent reports whether the record only keeps late requests from starting anything.
func (r record) spent() bool { return r.Phase == ended && len(r.Containers) == 0 }

// account is the file of one asker.
type account struct {
	Placements map[string]record `json:"placements"`
	// Floor stands for the spent records beyond maxEnded: every unknown placement with an id up to
	// it is refused. Ids that grow with time (UUID version 7) stay above it.
	Floor string `json:"floor,omitempty"`

	raised time.Time // when Floor last changed, or was read from disk
}

// ledger has the placements of all askers, in memory and in one file for each asker.
type ledger struct {
	directory string

	mu       sync.Mutex
	accounts map[string]account
}

const accountSuffix = ".json"

func openLedger(directory string, logger *slog.Logger) (*ledger, error) {
	if err := os.MkdirAll(directory, 0o700); err != nil {
		return nil, err
	}
	files, err := os.ReadDir(directory)
	if err != nil {
		return nil, err
	}
	l, now := &ledger{directory: directory, accounts: map[string]account{}}, time.Now()
	for _, file := range files {
		if strings.HasSuffix(file.Name(), accountSuffix+".new") { // an interrupted write
			_ = os.Remove(filepath.Join(directory, file.Name()))
		}
		asker, is := strings.CutSuffix(file.Name(), accountSuffix)
		if !is {
			continue
		}
		a, err := statefile.ReadJSON[account](l.file(asker))
		if err != nil {
			logger.Error("cannot read a member's placements; its containers keep running", "err", err)
			continue
		}
		for id, r := range a.Placements {
			r.changed = now
			a.Placements[id] = r
		}
		a.raised = now
		l.accounts[asker] = a
	}
	return l, nil
}

func (l *ledger) file(asker string) string { return filepath.Join(l.directory, asker+accountSuffix) }

// get returns a placement's record. Its phase is empty if the placement is unknown.
func (l *ledger) get(k key) record {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := l.accounts[k.asker].Placements[k.id]
	r.Containers = slices.Clone(r.Containers)
	return r
}

// belowFloor reports whether an unknown placement may be one that has ended.
func (l *ledger) belowFloor(k key) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return k.id <= l.accounts[k.asker].Floor
}

// put stores a record durably.
func (l *ledger) put(k key, r record) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	a, known := l.accounts[k.asker]
	if !known && len(l.accounts) >= maxAskers {
		return fmt.Errorf("%w: the host remembers requests of %d members, and cannot record more", cluster.ErrUnavailable, maxAskers)
	}
	placements := map[string]record{}
	maps.Copy(placements, a.Placements)
	r.changed = time.Now()
	placements[k.id], a.Placements = r, placements
	var spent []string
	for id, r := range placements {
		if r.spent() {
			spent = append(spent, id)
		}
	}
	slices.Sort(spent)
	for _, id := range spent[:max(0, len(spent)-maxEnded)] {
		delete(placements, id)
		a.Floor, a.raised = max(a.Floor, id), r.changed
	}
	return l.store(k.asker, a)
}

func (l *ledger) store(asker string, a account) error {
	if len(a.Placements) == 0 && a.Floor == "" {
		delete(l.accounts, asker)
		return os.RemoveAll(l.file(asker))
	}
	if err := statefile.WriteJSON(l.file(asker), a, true); err != nil {
		return fmt.Errorf("%w: the host cannot record the request: %w", cluster.ErrUnavailable, err)
	}
	l.accounts[asker] = a
	return nil
}

// expire forgets spent records and floors that have not changed since a time.
func (l *ledger) expire(since time.Time) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for asker, before := range l.accounts {
		a := before
		a.Placements = maps.Clone(a.Placements)
		maps.DeleteFunc(a.Placements, func(_ string, r record) bool { return r.spent() && r.changed.Before(since) })
		if a.raised.Before(since) {
			a.Floor = ""
		}
		if a.Floor == before.Floor && len(a.Placements) == len(before.Placements) {
			continue
		}
		if err := l.store(asker, a); err != nil {
			return err
		}
	}
	return nil
}

// open returns the placements that are not spent, and how many containers they have.
func (l *ledger) open() (keys []key, containers int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for asker, a := range l.accounts {
		for id, r := range a.Placements {
			if !r.spent() {
				keys, containers = append(keys, key{asker, id}), containers+len(r.Containers)
			}
		}
	}
	return keys, containers
}

func (l *ledger) hosts(asker string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range l.accounts[asker].Placements {
		if r.Phase != ended {
			return true
		}
	}
	return false
}

// full reports whether a new asker would not be recorded.
func (l *ledger) full() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.accounts) >= maxAskers
}
