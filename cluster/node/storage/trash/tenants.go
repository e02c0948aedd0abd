package trash

import (
	"path/filepath"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/statefile"
)

// Kept is deleted data that an eviction could erase.
type Kept struct {
	Tenant      string // empty if unknown
	Disk        string // a directory on its file system
	Directories []string
}

// List returns the data that is neither erased nor pinned.
func (t *Trash) List() (all []Kept) {
	if t == nil {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, e := range t.entries {
		if e.evicted || e.pinned {
			continue
		}
		kept := Kept{e.tenant, e.disk.path, []string{t.path(e)}}
		if e.disk.path != filepath.Dir(t.directory) {
			kept.Directories = annexed(t.path(e))
		}
		all = append(all, kept)
	}
	return all
}

// SetTenant records the tenant of a deleted volume.
func (t *Trash) SetTenant(deletion, tenant string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.entries[deletion]; e != nil && !e.evicted && e.instance == "" && tenant != "" {
		e.tenant = tenant
		// If the write fails, the tenant is still known until the launcher restarts.
		_ = statefile.WriteJSON(filepath.Join(t.path(e), recordFile), cluster.Deletion{Tenant: tenant}, false)
	}
}

// Protect makes Relieve keep the data that protects selects, until its disk is almost full.
// protects must not call the trash.
func (t *Trash) Protect(protects func(disk, tenant string) bool) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.protects = protects
}

// protected reports whether Relieve must keep an entry. t.mu is held.
func (t *Trash) protected(e *entry) bool {
	if t.protects == nil || !t.protects(e.disk.path, e.tenant) {
		return false
	}
	s, err := t.statfs(e.disk.path)
	return err == nil && !s.critical()
}
