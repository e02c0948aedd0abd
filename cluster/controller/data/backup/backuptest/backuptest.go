// Package backuptest simulates the nodes' side of backups, with repositories in memory.
package backuptest

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/task"
)

// Storage holds repositories. The zero value has none.
type Storage struct {
	mu           sync.Mutex
	repositories map[string]*Repository // by address
	snapshots    int
}

// Repository is the content at one address.
type Repository struct {
	Password  string
	Manifests map[string]task.Manifest // by id
	Damage    string                   // what a verification finds
	Failure   error                    // of every backup
	Warnings  []string                 // of every backup
}

// With calls use with the repository at an address, or with nil if there is none.
func (s *Storage) With(address string, use func(*Repository)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	use(s.repositories[address])
}

// Run is a task.Runner for requests with Backup or Maintain.
func (s *Storage) Run(_ context.Context, _ string, request task.Request, _ task.Report) (result task.Result, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var where task.Repository
	var m task.Maintain
	if request.Backup != nil {
		where = request.Backup.Repository
	} else {
		m, where = *request.Maintain, request.Maintain.Repository
	}
	if s.repositories == nil {
		s.repositories = map[string]*Repository{}
	}
	if s.repositories[where.Address] == nil && m.Init {
		s.repositories[where.Address], result.Initialized = &Repository{Password: where.Access.Password, Manifests: map[string]task.Manifest{}}, true
	}
	r := s.repositories[where.Address]
	switch {
	case r == nil:
		return result, fmt.Errorf("%w: there is no repository at its address", cluster.ErrInvalid)
	case r.Password != where.Access.Password: // it quotes the secret, as a careless program would
		return result, cluster.WithCause(fmt.Errorf("%w: the password %s is wrong", cluster.ErrInvalid, where.Access.Password), cluster.CausePassword)
	case where.ReadOnly && (request.Backup != nil || m.Prune || len(m.Forget) > 0):
		panic("backuptest: a write to a read-only repository")
	case request.Backup != nil:
		return s.backUp(r, *request.Backup)
	}
	for _, id := range m.Forget {
		delete(r.Manifests, id)
	}
	result.Missing = slices.Clone(m.Expect)
	for _, manifest := range r.Manifests {
		result.Missing = slices.DeleteFunc(result.Missing, func(id string) bool {
			return id == manifest.Snapshot || slices.ContainsFunc(manifest.Parts, func(p cluster.Part) bool { return p.ID == id })
		})
	}
	if m.VerifyPercent > 0 {
		result.Damage = r.Damage
	}
	for _, id := range slices.Sorted(maps.Keys(r.Manifests)) {
		if manifest := r.Manifests[id]; m.List && slices.Contains(m.Known, id) {
			result.Manifests = append(result.Manifests, task.Manifest{ID: id, Snapshot: manifest.Snapshot})
		} else if m.List {
			result.Manifests = append(result.Manifests, manifest)
		}
	}
	return result, nil
}

func (s *Storage) backUp(r *Repository, request task.Backup) (task.Result, error) {
	if r.Failure != nil {
		return task.Result{}, r.Failure
	}
	snapshot := func() string { s.snapshots++; return fmt.Sprintf("%08x%056d", s.snapshots, 0) }
	m := request.Manifest
	m.Parts, m.Taken, m.Snapshot = slices.Clone(request.Capture.Volumes), time.Now().UTC(), snapshot()
	if request.Capture.Instance != "" {
		own := cluster.Part{Role: cluster.PartImageVolume, Content: cluster.ContentFiles, Target: "/image-data"}
		if m.Subject.Instance.Kind == cluster.KindVM {
			own = cluster.Part{Role: cluster.PartRootDisk, Content: cluster.ContentDisk, SizeMiB: 1}
		}
		m.Parts = append(m.Parts, own)
	}
	for n := range m.Parts {
		m.Parts[n].ID, m.Parts[n].Bytes = snapshot(), 1<<20
	}
	var stored task.Manifest // only what JSON keeps
	text, err := json.Marshal(m)
	if err == nil {
		err = json.Unmarshal(text, &stored)
	}
	r.Manifests[m.ID] = stored
	return task.Result{Parts: m.Parts, Taken: m.Taken, Manifest: m.Snapshot, Stored: 4 << 10, Warnings: slices.Clone(r.Warnings)}, err
}
