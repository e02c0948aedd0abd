package edge

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/edge/peer"
)

// record is a container that may exist on a host. It is on disk before the host is asked, and is
// removed only when the host has refused it or confirmed its deletion.
type record struct {
	Name      string    `json:"name"`
	Placement string    `json:"placement"`
	Container string    `json:"container"` // its name in the placement
	Host      peer.Ref  `json:"host"`
	Image     string    `json:"image"`
	Created   time.Time `json:"created"`
	Publishes bool      `json:"publishes,omitempty"` // it has published ports

	// Tentative is set until all containers of its run have started. A daemon that finds it set
	// when it starts stops the container.
	Tentative   bool `json:"tentative,omitempty"`
	Stopping    bool `json:"stopping,omitempty"`
	DiscardData bool `json:"discard_data,omitempty"`
	// Released is when `stop --force` freed the name.
	Released time.Time `json:"released,omitzero"`
	// StopRefused means that the host kept the container because of its data, and that no `stop`
	// has reported it.
	StopRefused bool `json:"stop_refused,omitempty"`
	HostLeft    bool `json:"host_left,omitempty"`
}

func (r record) is(o record) bool { return r.Placement == o.Placement && r.Container == o.Container }

// named reports whether the record holds its name.
func (r record) named() bool { return r.Released.IsZero() }

func (r record) valid() bool {
	return cluster.ValidName(r.Name) && cluster.ValidName(r.Container) && cluster.ValidID(r.Placement) &&
		peer.ValidID(r.Host.ID) && peer.Usable(r.Host.Address)
}

// records is the content of recordsFile.
type records struct {
	Containers []record `json:"containers,omitempty"`
	Leaving    bool     `json:"leaving,omitempty"` // `exit` has begun
}

func (rs records) find(name string) (record, bool) {
	i := slices.IndexFunc(rs.Containers, func(r record) bool { return r.Name == name && r.named() })
	if i < 0 {
		return record{}, false
	}
	return rs.Containers[i], true
}

func (rs records) where(match func(record) bool) []record {
	return slices.DeleteFunc(slices.Clone(rs.Containers), func(r record) bool { return !match(r) })
}

func (rs *records) edit(match func(record) bool, change func(*record)) {
	for i, r := range rs.Containers {
		if match(r) {
			change(&rs.Containers[i])
		}
	}
}

func (rs *records) remove(match func(record) bool) {
	rs.Containers = slices.DeleteFunc(rs.Containers, match)
}

// undo marks the container of an unfinished run for deletion. It does not discard data, because the
// container may have served for any time when its host gets the request.
func (r *record) undo() { r.Tentative, r.Stopping = false, true }

// ledger keeps the records in memory and on disk.
type ledger struct {
	write  func(records) error
	logger *slog.Logger

	mu      sync.Mutex
	current records // its slice is replaced, never changed
	dirty   bool    // the disk may differ
}

func openLedger(dir string, write func(records) error, logger *slog.Logger) (*ledger, error) {
	rs, err := readFile[records](dir, recordsFile)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, damaged(dir, recordsFile, errors.New("it is missing"))
	case err != nil:
		return nil, err
	}
	if i := slices.IndexFunc(rs.Containers, func(r record) bool { return !r.valid() }); i >= 0 {
		return nil, damaged(dir, recordsFile, fmt.Errorf("record %d is incomplete", i+1))
	}
	rs.edit(func(r record) bool { return r.Tentative }, (*record).undo)
	return &ledger{write: write, logger: logger, current: rs}, nil
}

// read returns the records, which the caller must not change.
func (l *ledger) read() records {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.current
}

// commit makes a change that must be on disk before anything relies on it. After an error, the
// records are as before.
func (l *ledger) commit(change func(*records)) error { return l.change(change, false) }

// apply makes a change that holds even if the disk is full, so that containers can still be
// deleted. The next change writes it, even an empty one.
func (l *ledger) apply(change func(*records)) error { return l.change(change, true) }

// note is apply for changes that can be lost without harm, because the hosts would tell again.
func (l *ledger) note(change func(*records)) { _ = l.apply(change) } // change logs the error

func (l *ledger) change(change func(*records), keep bool) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	next := l.current
	next.Containers = slices.Clone(next.Containers)
	change(&next)
	if !l.dirty && next.Leaving == l.current.Leaving && slices.Equal(next.Containers, l.current.Containers) {
		return nil
	}
	err := l.write(next)
	if err != nil && !l.dirty {
		l.logger.Error("cannot write the records", "error", err)
	}
	l.dirty = err != nil
	if err == nil || keep {
		l.current = next
	}
	return err
}
