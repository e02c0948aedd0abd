package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/cron"
	"github.com/ciaocloud/ciao/cluster/internal/repoaddress"
	"github.com/ciaocloud/ciao/cluster/internal/task"
)

// Vault encrypts passwords and credentials; *secret.Vault is one.
type Vault interface {
	SealRepository(*cluster.Repository, task.Access)
	OpenRepository(cluster.Repository) (task.Repository, error)
}

// Manager implements the use cases of tenants' repositories that need several transactions.
type Manager struct {
	Store store.Store
	Vault Vault
	Tasks task.Runner
}

// A Precondition inspects a repository before a change, and may refuse the change.
type Precondition func(cluster.Repository) error

// Settings are a repository's mutable settings. Nil fields are unchanged.
type Settings struct {
	Password    *string
	Credentials *Credentials
	CA          *string
	Schedule    *string
	TimeZone    *string
	Keep        *cluster.Retention
	Purge       bool // in an update: also erase the deleted backups
}

// ApplyTo changes a repository's schedule and retention, and validates the result.
func (s Settings) ApplyTo(r *cluster.Repository, now time.Time) error {
	before := *r
	r.Schedule, r.TimeZone, r.Keep = *cmp.Or(s.Schedule, &r.Schedule), *cmp.Or(s.TimeZone, &r.TimeZone), *cmp.Or(s.Keep, &r.Keep)
	if r.Schedule != before.Schedule || r.TimeZone != before.TimeZone {
		r.Scheduled, r.Rescheduled = now, now
	}
	return Validate(*r)
}

// Validate checks a repository's name, address, schedule and retention.
func Validate(r cluster.Repository) error {
	if _, err := repoaddress.Parse(r.Address, r.Trusted); err != nil {
		return err
	}
	var problems, more cluster.Problems
	problems.AddOwnerName("name", r.Name)
	_, err := cron.Parse(cmp.Or(r.Schedule, "@daily"), r.TimeZone)
	errors.As(err, &more)
	for _, rule := range rulesOf(r.Keep) {
		problems.AddIf(rule.count < 0 || rule.count > maxKept, "keep."+rule.name, "must be from 0 to %d", maxKept)
	}
	return append(problems, more...).Err()
}

// prepare completes the row of a new repository, and checks that it could be stored.
func (m *Manager) prepare(ctx context.Context, r cluster.Repository, settings Settings) (cluster.Repository, error) {
	where, err := repoaddress.Parse(r.Address, r.Trusted)
	if err != nil {
		return r, err
	}
	now := time.Now().UTC()
	r.ID, r.Address, r.Created = uuid.NewString(), where.String(), now
	access, err := settings.Access(task.Access{}, where)
	if err := cmp.Or(settings.ApplyTo(&r, now), err); err != nil {
		return r, err
	}
	m.Vault.SealRepository(&r, access)
	errTrial := errors.New("trial")
	if err := m.update(ctx, func(tx store.Tx) error { return cmp.Or(addRepository(tx, r), checkNesting(tx, r), errTrial) }); !errors.Is(err, errTrial) {
		return r, err
	}
	return r, nil
}

func addRepository(tx store.Tx, r cluster.Repository) error {
	return cmp.Or(CheckSettled(tx), state.Repositories.Add(tx, r))
}

// Create initializes a repository, or attaches an existing one read-only. The caller sets Tenant,
// Name, Address and Trusted. Nothing is stored unless a node has opened the repository.
func (m *Manager) Create(ctx context.Context, r cluster.Repository, settings Settings) (cluster.Repository, error) {
	r, err := m.prepare(ctx, r, settings) // refuse before anything is written to the address
	if err != nil {
		return r, err
	}
	initialized, err := m.probe(ctx, r, true)
	if err != nil {
		return r, err
	}
	what := "attached read-only"
	if r.State, r.ReadOnly = cluster.CopyPending, true; initialized {
		what, r.State, r.ReadOnly, r.Claimed, r.Indexed = "initialized", cluster.CopyReady, false, r.Created, r.Created
	}
	// Ignore cancellation, so that an initialized repository always gets its row.
	return r, m.update(context.WithoutCancel(ctx), func(tx store.Tx) error {
		return cmp.Or(addRepository(tx, r), ClaimAddress(tx, r), state.PutEvent(tx, Event(r, cluster.Info, "RepositoryCreated", "was "+what+".")))
	})
}

// Update changes a repository. A new password or new credentials must open it.
func (m *Manager) Update(ctx context.Context, scope, ref string, settings Settings, takeOver bool, check Precondition) (r cluster.Repository, err error) {
	if r, err = find(m.Store.Latest(), scope, ref, check); err != nil {
		return r, err
	}
	if err := settings.ApplyTo(&r, time.Now()); err != nil {
		return r, err
	}
	sealed, err := m.reseal(ctx, r, settings)
	if err != nil {
		return r, err
	}
	id := r.ID
	err = m.update(ctx, func(tx store.Tx) error {
		if r, err = find(tx, scope, id, check); err != nil {
			return err
		}
		if sealed != nil {
			r.Sealed, r.Retry = sealed, time.Time{}
		}
		if err := settings.ApplyTo(&r, time.Now().UTC()); err != nil {
			return err
		}
		what := Event(r, cluster.Info, "RepositoryUpdated", "was updated.")
		if takeOver && r.ReadOnly {
			TakeOver(&r)
			if err := cmp.Or(CheckSettled(tx), ClaimAddress(tx, r)); err != nil {
				return err
			}
			what = Event(r, cluster.Info, "RepositoryTakenOver", "was taken over.")
		}
		if settings.Purge {
			err = CheckPurge(tx, r)
		}
		return cmp.Or(err, state.Repositories.Update(tx, r), state.PutEvent(tx, what))
	})
	if err == nil && settings.Purge {
		err = m.purgeAll(ctx, r)
	}
	return r, err
}

// Compare reports whether a declared repository is missing, or else the manifest keys in which it
// differs. It runs the checks of Create and Update that need no node, and changes nothing.
func (m *Manager) Compare(ctx context.Context, wanted cluster.Repository, settings Settings) (missing bool, fields []string, err error) {
	old, err := state.Repositories.FindOwn(m.Store.Latest(), wanted.Tenant, wanted.Name)
	if errors.Is(err, cluster.ErrNotFound) {
		_, err = m.prepare(ctx, wanted, settings)
		return true, nil, err
	} else if err = cmp.Or(err, CheckOwn(old)); err != nil {
		return false, nil, err
	}
	where, err := repoaddress.Parse(wanted.Address, old.Trusted || wanted.Trusted)
	if err != nil {
		return false, nil, err
	} else if where.String() != old.Address {
		return false, nil, state.Conflictf("its address is %s and cannot change; give the new address another name, or first run `ciao delete repository %s`",
			old.Address, old.Name)
	}
	r := old
	opened, _ := m.Vault.OpenRepository(old) // if it cannot be decrypted, all secrets differ
	access, err := settings.Access(opened.Access, where)
	note := func(key string, differs bool) {
		if differs {
			fields = append(fields, key)
		}
	}
	err = cmp.Or(settings.ApplyTo(&r, time.Now()), err)
	note("schedule", r.Schedule != old.Schedule)
	note("time_zone", r.TimeZone != old.TimeZone)
	note("keep", r.Keep != old.Keep)
	note("password_file", access.Password != opened.Access.Password)
	note("ca_file", access.CA != opened.Access.CA)
	access.Password, access.CA = opened.Access.Password, opened.Access.CA
	note("credentials_file", access != opened.Access)
	return false, fields, err
}

// reseal checks that new secrets open the repository, and returns them encrypted. It returns nil if
// the settings have no secrets.
func (m *Manager) reseal(ctx context.Context, r cluster.Repository, settings Settings) ([]byte, error) {
	if settings.Password == nil && settings.Credentials == nil && settings.CA == nil {
		return nil, nil
	}
	opened, err := m.Vault.OpenRepository(r)
	if err != nil && settings.Password == nil {
		return nil, err
	}
	where, _ := repoaddress.Parse(r.Address, r.Trusted) // the caller has validated it
	access, err := settings.Access(opened.Access, where)
	if err != nil {
		return nil, err
	}
	m.Vault.SealRepository(&r, access)
	_, err = m.probe(ctx, r, false)
	return r.Sealed, err
}

// TakeOver makes a repository writable. Its manifests are listed again, and missed scheduled runs
// are skipped.
func TakeOver(r *cluster.Repository) {
	now := time.Now().UTC()
	r.ReadOnly, r.Claimed, r.Scheduled, r.Indexed, r.Retry = false, now, now, time.Time{}, time.Time{}
}

// Delete removes the rows of a repository and its backups. The stored data is not deleted.
func (m *Manager) Delete(ctx context.Context, scope, ref string, check Precondition) error {
	var r cluster.Repository
	ctx = store.MakingRoom(ctx)
	err := m.update(ctx, func(tx store.Tx) (err error) {
		if r, err = find(tx, scope, ref, check); err != nil {
			return err
		}
		for b := range state.Backups.By(tx, state.ByRepository, r.ID) {
			if err := checkUnused(tx, b); err != nil {
				return err
			}
		}
		r.State = cluster.CopyDeleting
		return state.Repositories.Put(tx, r)
	})
	// The loop would do the rest, but the name should be free when the request returns.
	for err == nil && state.Repositories.Has(m.Store.Latest(), r.ID) {
		_, err = advance(ctx, m.Store, r.ID, &note{})
	}
	return state.Classify(err)
}

// probeTimeout is shorter than the API's timeouts.
const probeTimeout = 50 * time.Second

// probe opens a repository from a node.
func (m *Manager) probe(ctx context.Context, r cluster.Repository, initialize bool) (initialized bool, err error) {
	opened, err := m.Vault.OpenRepository(r)
	if err != nil {
		return false, err
	}
	node, err := anyNode(slices.Collect(state.Nodes.All(m.Store.Latest())), r.ID)
	if err != nil {
		return false, err
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	opened.ReadOnly = !initialize
	// The shared key limits a tenant to one probe at a time on each node.
	request := task.Request{Key: "probe/" + r.Tenant, Tenant: r.Tenant, Maintain: &task.Maintain{Repository: opened, Init: initialize}}
	result, err := m.Tasks(ctx, node.ID, request, nil)
	if err != nil && ctx.Err() != nil {
		err = fmt.Errorf("%w: node %s could not open it within %s; check the address", cluster.ErrTimeout, state.NodeName(node), probeTimeout)
	}
	return result.Initialized, cluster.Wrap(conceal(err, opened.Access), "repository %s", r.Name)
}

func (m *Manager) update(ctx context.Context, change func(store.Tx) error) error {
	_, err := m.Store.Update(ctx, change)
	return state.Classify(err)
}

func find(r store.Reader, scope, ref string, check Precondition) (cluster.Repository, error) {
	found, err := state.Repositories.FindOwn(r, scope, ref)
	if err != nil {
		return found, err
	}
	return found, cmp.Or(CheckOwn(found), check(found))
}

// CheckOwn refuses a repository that belongs to the backups of the whole cluster.
func CheckOwn(r cluster.Repository) error {
	if r.Parent != "" || r.Tenant == state.Operator {
		return fmt.Errorf("repository %s: %w: it is part of the whole cluster's backups; you can list and restore them, but not change them",
			r.Name, cluster.ErrPermission)
	}
	return nil
}

// CheckSettled refuses changes to repositories until a restored store is settled.
func CheckSettled(r store.Reader) error {
	if state.Restored(r) {
		return state.Conflictf("the store was restored, so repositories are left alone until an operator runs `ciao store settle`")
	}
	return nil
}

// ClaimAddress refuses a writable repository if another one writes to its address.
func ClaimAddress(tx store.Tx, r cluster.Repository) error {
	if r.ReadOnly {
		return nil
	}
	for other := range state.Repositories.All(tx) {
		if other.ID != r.ID && other.Address == r.Address && !other.ReadOnly {
			return state.Conflictf("%s already writes to this address; delete that one first, which keeps the backups", describe(other, r.Tenant))
		}
	}
	return cmp.Or(checkNesting(tx, r), state.SerializeAddresses(tx, r.ID))
}

// checkNesting refuses a repository inside the folders of another, whose pruning would delete it,
// and one that containers could reach through a grant.
func checkNesting(view store.Reader, r cluster.Repository) error {
	for g := range state.Grants.All(view) {
		if state.PathsOverlap(g.Directory, r.Address) { // only operators can name a directory
			return state.Conflictf("the address overlaps %q, which grant %s opens to containers; choose another path", g.Directory, g.Name)
		}
	}
	inside := func(inner, outer string) bool {
		rest, below := strings.CutPrefix(inner, outer+"/")
		folder, _, _ := strings.Cut(rest, "/")
		return below && slices.Contains([]string{"config", "data", "index", "keys", "locks", "snapshots"}, folder)
	}
	for other := range state.Repositories.All(view) {
		if inside(r.Address, other.Address) || inside(other.Address, r.Address) {
			return state.Conflictf("the address overlaps with the files of %s; choose another path", describe(other, r.Tenant))
		}
	}
	return nil
}

func describe(r cluster.Repository, tenant string) string {
	if r.Tenant != tenant {
		return "a repository of another owner"
	}
	return "repository " + r.Name
}

// Event returns an event with the message "Repository NAME " + what.
func Event(r cluster.Repository, severity cluster.Severity, reason, what string) cluster.Event {
	return cluster.Event{Severity: severity, Tenant: r.Tenant, Reason: reason, Message: "Repository " + r.Name + " " + what}
}
