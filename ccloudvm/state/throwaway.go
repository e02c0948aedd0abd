package state

import (
	"path/filepath"
)

// Throwaway marks the VM of one command. It lives as long as that command holds a lock (ADR 130).
type Throwaway struct {
	// Owner names that lock. It is empty once the VM is kept.
	Owner string `json:"owner,omitempty"`
}

// Owned reports whether a command still owns the VM. It is false for any other instance.
func (t *Throwaway) Owned() bool { return t != nil && t.Owner != "" }

// OwnerLock is the path of the lock that the VM's command holds.
func (l Layout) OwnerLock(t *Throwaway) string {
	return filepath.Join(l.State, "runs", t.Owner+LockSuffix)
}

// Abandoned reports whether a throw-away VM has lost its command.
func (l Layout) Abandoned(r *Record) bool {
	return r.Throwaway.Owned() && !Held(l.OwnerLock(r.Throwaway))
}
