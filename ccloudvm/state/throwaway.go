package state

import (
	"path/filepath"
)

// Throwaway marks the VM of one command. It lives as long as that command holds a lock (ADR 130).
type Throwaway struct {
	// Owner names that lock. It is empty once the VM is kept.
	Owner string `json:"owner,omitempty"`
}

func (t *Throwaway) Owned() bool { return t != nil && t.Owner != "" }

func (l Layout) OwnerLock(t *Throwaway) string {
	return filepath.Join(l.State, "runs", t.Owner+LockSuffix)
}

func (l Layout) Abandoned(r *Record) bool {
	return r.Throwaway.Owned() && !Held(l.OwnerLock(r.Throwaway))
}
