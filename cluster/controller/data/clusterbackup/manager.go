// Package clusterbackup backs up a whole cluster to one address. Start reading at [Manager.Run].
//
// A run first backs up each tenant, through package backup, to a managed repository below the
// address. It then saves an archive to the repository at the address itself: the store with the CA
// key, the images, and the passwords of the managed repositories. Only the controller's machine
// ever opens that repository. Retention applies to archives, and a tenant's backup is kept while an
// archive needs it.
package clusterbackup

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/data/backup"
	"github.com/ciaocloud/ciao/cluster/controller/data/subject"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/repoaddress"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/cluster/node/data/restic"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// DefaultSchedule is the default schedule of a cluster repository.
const DefaultSchedule = "0 2 * * *"

var defaultKeep = cluster.Retention{Last: 3, Daily: 7, Weekly: 4, Monthly: 3}

// Keys derives keys from the CA key; *certs.Authority implements it.
type Keys interface {
	DeriveKey(purpose string) ([]byte, error)
}

// Restic is a repository opened on the controller's machine; *restic.Repository implements it.
type Restic interface {
	Init(context.Context) (created bool, err error)
	Snapshots(context.Context) (restic.Listing, error)
	BackupDirectory(ctx context.Context, d restic.Directory, tags []string, progress restic.Progress) (restic.Saved, error)
	Dump(ctx context.Context, id, name string, limit int64, w io.Writer) error
	Forget(ctx context.Context, ids []string) error
	Prune(context.Context) error
	Check(ctx context.Context, percent int) error
}

// Manager implements the use cases of cluster repositories, and their control loop.
type Manager struct {
	Store store.Store
	Vault backup.Vault
	Keys  *certs.Authority
	Tasks task.Runner
	Open  func(task.Repository) (Restic, error)
	Files Files

	staging sync.Mutex // one archive is saved at a time
	needs   sync.Map   // by repository, the last result of job.needsOf
}

// Prove returns an HMAC of a request, which proves that the sender can read the CA key. Choosing
// the address or the password of a cluster repository gives access to that key and all secrets, so
// an operator's certificate alone must not be enough.
func Prove(keys Keys, request any) (string, error) {
	key, err := keys.DeriveKey("ciao cluster repository proof 1")
	if err != nil {
		return "", err
	}
	mac := hmac.New(sha256.New, key)
	err = json.NewEncoder(mac).Encode(request)
	return hex.EncodeToString(mac.Sum(nil)), err
}

// CheckProof refuses a request without the proof of [Prove].
func (m *Manager) CheckProof(request any, proof string) error {
	want, err := Prove(m.Keys, request)
	if err == nil && !hmac.Equal([]byte(want), []byte(proof)) {
		err = fmt.Errorf("%w: the cluster's repository holds the CA key, so only root on the controller's machine can create it or change its secrets; "+
			"run the command there, with sudo and --cluster", cluster.ErrPermission)
	}
	return err
}

// requestTimeout is shorter than the API's timeouts.
const requestTimeout = 50 * time.Second

// Create initializes a cluster repository at an address. If the address already holds this
// cluster's archives, it is attached read-only. The caller must have checked the proof.
func (m *Manager) Create(ctx context.Context, name, text string, settings backup.Settings) (cluster.Repository, error) {
	now := time.Now().UTC()
	r := cluster.Repository{ID: uuid.NewString(), Name: name, Trusted: true, State: cluster.CopyReady, Created: now, Claimed: now}
	where, err := repoaddress.Parse(text, true)
	if err != nil {
		return r, err
	}
	r.Address, r.Identity = where.String(), identityOf(m.Keys)
	settings.Schedule, settings.Keep = cmp.Or(settings.Schedule, new(DefaultSchedule)), cmp.Or(settings.Keep, &defaultKeep)
	access, err := settings.Access(task.Access{}, where)
	if err := cmp.Or(settings.ApplyTo(&r, now), err, m.checkPassword(access.Password)); err != nil {
		return r, err
	}
	m.Vault.SealRepository(&r, access)
	add := func(tx store.Tx) error {
		if state.Recovering(tx, m.Keys) {
			return state.ErrRecovering
		}
		return cmp.Or(backup.CheckSettled(tx), state.Repositories.Add(tx, r), backup.ClaimAddress(tx, r))
	}
	errTrial := errors.New("trial") // refuse before anything is written to the address
	if err := update(ctx, m.Store, func(tx store.Tx) error { return cmp.Or(add(tx), errTrial) }); !errors.Is(err, errTrial) {
		return r, err
	}
	limited, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if r.ReadOnly, err = m.initialize(limited, &r, where); err != nil {
		return r, fmt.Errorf("repository %s: %w", name, err)
	}
	return r, update(context.WithoutCancel(ctx), m.Store, func(tx store.Tx) error {
		return cmp.Or(add(tx), state.PutEvent(tx, backup.Event(r, cluster.Info, "RepositoryCreated", "was created for the whole cluster.")))
	})
}

// initialize creates a repository unless one exists, and reports whether it has archives.
func (m *Manager) initialize(ctx context.Context, r *cluster.Repository, where repoaddress.Address) (used bool, err error) {
	if where.Directory != "" {
		if err := m.checkShared(ctx, where.Directory); err != nil {
			return false, err
		}
	}
	repository, err := m.open(*r)
	if err != nil {
		return false, err
	}
	if created, err := repository.Init(ctx); created || err != nil {
		return false, err
	}
	listing, err := repository.Snapshots(ctx)
	if err != nil {
		return false, err
	}
	if len(listing.Snapshots) > 0 {
		r.Identity = identityOf(m.keyOf(listing.Snapshots[0].Tag(clusterTag)))
	}
	if slices.ContainsFunc(listing.Snapshots, func(s restic.Snapshot) bool { return s.Tag(clusterTag) != r.Identity }) {
		err = fmt.Errorf("%w: it holds the backups of another cluster or of a tenant; choose an empty address, or restore that cluster with `ciao init --restore`",
			cluster.ErrConflict)
	}
	return len(listing.Snapshots) > 0, err
}

func (m *Manager) open(r cluster.Repository) (Restic, error) {
	opened, err := m.Vault.OpenRepository(r)
	if err != nil {
		return nil, err
	}
	return m.Open(opened)
}

// Update changes a cluster repository. New secrets must open the repository, and the caller must
// have checked the proof for them.
func (m *Manager) Update(ctx context.Context, r cluster.Repository, settings backup.Settings, takeOver bool) (cluster.Repository, error) {
	if err := settings.ApplyTo(&r, time.Now()); err != nil {
		return r, err
	}
	sealed, err := m.reseal(ctx, r, settings)
	if err != nil {
		return r, fmt.Errorf("repository %s: %w", r.Name, err)
	}
	id := r.ID
	err = update(ctx, m.Store, func(tx store.Tx) error {
		if r, err = state.Repositories.Find(tx, state.Operator, id); err != nil {
			return err
		}
		if sealed != nil {
			r.Sealed = sealed
		}
		what := backup.Event(r, cluster.Info, "RepositoryUpdated", "was updated.")
		if takeOver {
			backup.TakeOver(&r)
			what, err = backup.Event(r, cluster.Info, "RepositoryTakenOver", "was taken over."), cmp.Or(backup.CheckSettled(tx), backup.ClaimAddress(tx, r))
		}
		if settings.Purge {
			r.Purging, err = true, cmp.Or(err, checkPurge(tx, r))
		} else if settings.Keep != nil || settings.TimeZone != nil {
			r.Purging = false // it was requested for the previous policy
		}
		return cmp.Or(err, settings.ApplyTo(&r, time.Now().UTC()), state.Repositories.Update(tx, r), state.PutEvent(tx, what))
	})
	if err != nil {
		return r, err
	}
	return r, m.alignAll(ctx, m.Store, r.ID)
}

// checkPurge also refuses during a run, whose archive would displace one that is kept now.
func checkPurge(view store.Reader, r cluster.Repository) error {
	if r.Run.Unfinished() {
		return state.Conflictf("run %d of repository %s is unfinished; repeat --purge when it has ended", r.Run.Number, r.Name)
	}
	return backup.CheckPurge(view, r)
}

// HasSecrets reports whether a change needs the proof of [Prove].
func HasSecrets(s backup.Settings) bool {
	return s.Password != nil || s.Credentials != nil || s.CA != nil
}

// reseal checks that new secrets open the repository, and returns them encrypted. It returns nil if
// the settings have no secrets.
func (m *Manager) reseal(ctx context.Context, r cluster.Repository, settings backup.Settings) ([]byte, error) {
	if !HasSecrets(settings) {
		return nil, nil
	}
	opened, err := m.Vault.OpenRepository(r)
	if err != nil {
		return nil, err
	}
	where, _ := repoaddress.Parse(r.Address, true) // Create has validated it
	if opened.Access, err = settings.Access(opened.Access, where); err != nil {
		return nil, err
	}
	repository, err := m.Open(opened)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	_, err = repository.Snapshots(ctx)
	m.Vault.SealRepository(&r, opened.Access)
	return r.Sealed, err
}

// Delete removes the rows of a cluster repository and its managed ones. The stored data is not
// deleted.
func (m *Manager) Delete(ctx context.Context, r cluster.Repository) error {
	ctx = store.MakingRoom(ctx)
	view := m.Store.Latest()
	for _, child := range childrenOf(view, r.ID) {
		for b := range state.Backups.By(view, state.ByRepository, child.ID) {
			if err := subject.CheckUnused(view, b.Tenant, b.ID); err != nil {
				return fmt.Errorf("backup %s: %w", b.Name, err)
			}
		}
	}
	if err := change(ctx, m.Store, r.ID, func(r *cluster.Repository) cluster.Event { r.State = cluster.CopyDeleting; return cluster.Event{} }); err != nil {
		return err
	}
	return remove(ctx, m.Store, r.ID)
}

// remove ends the deletion of the cluster's repository. The loop of package backup removes the rows
// of the managed ones.
func remove(ctx context.Context, db store.Store, id string) error {
	for _, child := range childrenOf(db.Latest(), id) {
		if err := change(ctx, db, child.ID, func(r *cluster.Repository) cluster.Event { r.State = cluster.CopyDeleting; return cluster.Event{} }); err != nil {
			return err
		}
	}
	return update(ctx, db, func(tx store.Tx) error {
		r, err := state.Repositories.Get(tx, id)
		if err != nil {
			return nil
		}
		return cmp.Or(state.Repositories.Remove(tx, r), state.PutEvent(tx, backup.Event(r, cluster.Info, "RepositoryDeleted", "was deleted. Its backups stay at "+r.Address+".")))
	})
}

func update(ctx context.Context, db store.Store, change func(store.Tx) error) error {
	_, err := db.Update(ctx, change)
	return state.Classify(err)
}

// change edits a repository that still exists.
func change(ctx context.Context, db store.Store, id string, edit func(*cluster.Repository) cluster.Event) error {
	return update(ctx, db, func(tx store.Tx) error {
		r, err := state.Repositories.Get(tx, id)
		if err != nil {
			return nil
		}
		happened := edit(&r)
		return errors.Join(state.Repositories.Put(tx, r), state.PutEvent(tx, happened))
	})
}
