package move

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/ciaocloud/ciao/cluster/node/data/move/movehost"
	"github.com/ciaocloud/ciao/internal/statefile"
)

// Recover implements movehost.Mover. It fails for an unreadable record, because that may belong to
// a sealed source.
func (m *Mover) Recover(ctx context.Context, host movehost.Host) error {
	m.life, m.host = ctx, host
	entries, err := os.ReadDir(m.area())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("read the node's moves: %w", err)
	}
	var installed, others []*attempt
	for _, entry := range entries {
		if !entry.IsDir() {
			continue
		}
		a := &attempt{directory: filepath.Join(m.area(), entry.Name())}
		if a.record, err = statefile.ReadJSON[record](a.path(recordFile)); errors.Is(err, fs.ErrNotExist) {
			a.ID = entry.Name()
		} else if err != nil {
			return fmt.Errorf("%w; repair the file, or move its directory away if `ciao list moves` shows no unfinished move", err)
		} else {
			a.prepared = exists(a.path(preparedFile))
		}
		if m.attempts[a.ID] = a; a.Installed {
			installed = append(installed, a)
		} else {
			others = append(others, a)
		}
	}
	for _, a := range append(installed, others...) { // a later attempt may have the same instances
		m.recover(a)
	}
	return nil
}

func (m *Mover) recover(a *attempt) {
	if a.Switched {
		return
	}
	if a.Outgoing {
		a.departure = m.host.Frozen(a.Instances, a.Volumes, a.prepared)
		return
	}
	if a.arrival = m.host.Reserved(a.Instances); !a.Installed {
		return
	}
	if err := m.place(m.life, a); err != nil {
		m.config.Logger.Error("cannot install the data of a move; the controller retries", "attempt", a.ID, "error", err)
	}
}

// Run implements movehost.Mover.
func (m *Mover) Run() {
	m.mu.Lock()
	for _, a := range m.attempts {
		if a.cancel == nil && !a.prepared {
			m.group.Go(func() { m.collect(a) })
		}
	}
	m.mu.Unlock()
	<-m.life.Done()
	m.update(func() {}) // wait for a concurrent open; later calls start no session
	m.group.Wait()
}
