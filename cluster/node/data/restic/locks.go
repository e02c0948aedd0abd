package restic

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/internal/statefile"
)

// restic removes a lock that is 30 minutes old, or that names its own host and a process that does
// not exist. Process ids are meaningless across sandboxes, so each run gets a unique host name:
//
//	ciao-REPOSITORY-MACHINE-RUN
//
// To remove the lock of a run that has ended, `restic unlock` runs under that name, and cannot see
// any process. Unlike --remove-all, this cannot remove a lock that another run takes meanwhile.

const (
	resticStale = 30 * time.Minute
	// An abandoned task ends within its lease, even on a partitioned node.
	abandonedAfter = task.Lease + 10*time.Second

	unlockLimit = 10 * time.Second
	maxUnlocks  = 5   // rounds for one command
	maxLocks    = 100 // that one round reads
)

// identify returns the name of a runner's machine, and keeps it in the runner's directory. If that
// fails, its locks count as another machine's after a restart, which only delays their removal.
func identify(directory string) string {
	file := filepath.Join(directory, "machine")
	kept, err := os.ReadFile(file)
	if err != nil {
		kept = []byte(rand.Text())
		_ = os.MkdirAll(directory, 0o700)
		_ = statefile.Write(file, kept, true)
	}
	return digest(string(kept), 6)
}

// owner returns the host name prefix of all runs for this cluster.Repository, on any machine.
func (r *Repository) owner() string { return "ciao-" + digest(r.settings.ID, 6) + "-" }

func (r *Repository) newHostname() string {
	return r.owner() + r.runner.machine() + "-" + digest(rand.Text(), 6)
}

// attemptAndUnlock runs a command under a new host name. If it is killed, its lock is removed at
// once where that is possible, because the lock would also block a user's restic.
func (r *Repository) attemptAndUnlock(ctx context.Context, c command) error {
	c.hostname = r.newHostname()
	r.runner.running.Store(c.hostname, true)
	defer r.runner.running.Delete(c.hostname)
	err := r.attempt(ctx, c)
	if c.access >= appends && errors.As(err, new(killed)) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), r.runner.scaled(unlockLimit))
		defer cancel()
		_ = r.unlock(ctx, c.hostname) // otherwise the next command that the lock blocks removes it
	}
	return err
}

// unlock removes the locks with a host name, and those that restic considers too old.
func (r *Repository) unlock(ctx context.Context, hostname string) error {
	return r.attempt(ctx, command{args: []string{"unlock"}, access: creates, hostname: hostname, refuse: []string{"kill", "pidfd_send_signal"}})
}

type lock struct {
	Time      time.Time
	Exclusive bool
	Hostname  string
}

// staleAt returns the time at which a conflicting lock becomes stale. ok is false if its holder may
// be alive.
func (r *Repository) staleAt(l lock, began time.Time) (at time.Time, ok bool) {
	fields := strings.Split(l.Hostname, "-")
	ours := len(fields) == 4 && fields[0] == "ciao" && hexadecimal.MatchString(fields[1]+fields[2]+fields[3]) && len(l.Hostname) < 64
	switch _, running := r.runner.running.Load(l.Hostname); {
	case running:
		return at, false
	case ours && fields[2] == r.runner.machine(), time.Since(l.Time) > resticStale:
		return at, true
	case ours && r.settings.ID != "" && strings.HasPrefix(l.Hostname, r.owner()):
		return began.Add(abandonedAfter), true
	}
	return at, false
}

// removeStaleLocks removes the locks that conflict with an access, unless one of them is live.
func (r *Repository) removeStaleLocks(ctx context.Context, wanted access, began time.Time) error {
	locks, err := r.locks(ctx)
	if err != nil {
		return err
	}
	holders := map[string]time.Time{}
	for _, l := range locks {
		if !l.Exclusive && wanted != removes {
			continue
		}
		at, stale := r.staleAt(l, began)
		if !stale {
			return fmt.Errorf("%w: restic on %.64q was using it at %s; try again when that has finished (the lock of a killed restic expires after 30 minutes)",
				ErrLocked, r.excerpt(l.Hostname), l.Time.UTC().Format(time.RFC3339))
		}
		if time.Since(l.Time) > resticStale {
			l.Hostname = r.owner() // restic removes it under any name
		}
		holders[l.Hostname] = at
	}
	for hostname, at := range holders {
		if err := r.runner.sleep(ctx, time.Until(at)); err != nil {
			return err
		}
		if err := r.unlock(ctx, hostname); err != nil {
			return err
		}
	}
	return nil
}

func (r *Repository) locks(ctx context.Context) (locks []lock, err error) {
	listed, err := r.read(ctx, command{args: []string{"list", "locks"}}, 1)
	if err != nil {
		return nil, err
	}
	ids := strings.Fields(string(listed))
	for _, id := range ids[:min(len(ids), maxLocks)] {
		if !validID(id) {
			continue
		}
		// restic would retry for a long time to load a lock that was released or renewed meanwhile.
		data, err := r.read(ctx, command{args: []string{"cat", "lock", id}, impatient: true}, 1)
		if l := (lock{}); err == nil && json.Unmarshal(data, &l) == nil {
			locks = append(locks, l)
		}
	}
	return locks, context.Cause(ctx)
}
