package deletion

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/data/subject"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// Request says what to undelete.
type Request struct {
	Tenant string
	Noun   string // "volume" or "instance"
	Ref    string // a deletion's id, or the name or id of a subject for its newest deletion
	As     string // another name
	// Replace deletes the volume or instance that now has the name. A volume in use is rolled back
	// instead.
	Replace bool
}

// Result describes the undeleted volume or instance.
type Result struct {
	Deletion cluster.Deletion
	ID, Name string          // of the volume or instance; ID is empty if its service has yet to create it
	Restore  cluster.Restore // zero if there is none to wait for
	// Replacing means that a service is about to create the instance.
	Replacing bool
}

// Transact runs a transaction, and retries it while unfinished deletions block it.
type Transact func(context.Context, func(store.Tx) error) error

// Undelete begins to undo a deletion, within the tenant's quota. An instance of a service returns
// to that service, unless it gets another name.
func Undelete(ctx context.Context, transact Transact, site state.Site, request Request) (result Result, err error) {
	var problems cluster.Problems
	problems.AddIf(request.Tenant == state.Operator, "tenant", "deleted data belongs to a tenant; act as one")
	problems.AddIf(request.As != "" && !cluster.ValidName(request.As), "as", "must be 1 to 63 lower-case letters, digits and hyphens, with no hyphen at either end")
	problems.AddIf(request.As != "" && request.Replace, "replace", "cannot be combined with another name")
	if err := problems.Err(); err != nil {
		return result, err
	}
	u := undeletion{Request: request, site: site}
	step := func(tx store.Tx) (err error) {
		u.tx, u.cleared = tx, false
		if result, err = u.run(); err != nil || !u.cleared {
			return err
		}
		result.Deletion.Awaited = true
		return state.Deletions.Put(tx, result.Deletion)
	}
	if err := transact(ctx, step); err != nil || !u.cleared {
		return result, err
	}
	u.Ref, u.Replace = result.Deletion.ID, false // the name is about to have a newer deletion
	err = transact(ctx, step)
	result.Restore.Warnings = append(result.Restore.Warnings, fmt.Sprintf("the %s that had the name was deleted; `ciao list %[1]ss --deleted` shows how long it is kept", u.Noun))
	return result, cluster.Wrap(err, "the present %s has been deleted; to continue, run `ciao undelete %[1]s %s`", u.Noun, u.Ref)
}

// replacedGrace bounds the stop of a replaced instance, which must be gone before the request ends.
const replacedGrace = cluster.Duration(10 * time.Second)

type undeletion struct {
	Request
	site    state.Site
	tx      store.Tx
	cleared bool // this step only began to delete the holder of the name
}

func (u *undeletion) run() (Result, error) {
	d, err := Find(u.tx, u.Tenant, u.Noun, u.Ref)
	if err != nil {
		return Result{}, err
	}
	if err := u.checkUnambiguous(d); err != nil {
		return Result{}, err
	}
	_, _, name := d.Subject.Identify()
	result := Result{Deletion: d, Name: cmp.Or(u.As, name)}
	if err := cmp.Or(subject.CheckUnused(u.tx, d.Tenant, d.ID), checkNode(u.tx, d)); err != nil {
		return result, state.Final(fmt.Errorf("deleted %s: %w", subject.Title(d.Subject), err))
	}
	if d.Subject.Instance != nil {
		return result, u.instance(&result)
	}
	return result, u.volume(&result)
}

// Find returns a tenant's newest deletion of a volume or instance; see Request.Ref. It returns
// ErrConflict while a newer deletion is in progress.
func Find(r store.Reader, tenant, noun, ref string) (cluster.Deletion, error) {
	all := slices.Collect(state.Deletions.By(r, state.ByTenant, tenant))
	sorting.Sort(all, newestFirst)
	at := slices.IndexFunc(all, func(d cluster.Deletion) bool {
		its, id, name := d.Subject.Identify()
		return its == noun && ref != "" && (ref == d.ID || ref == id || ref == name)
	})
	switch {
	case leaving(r, tenant, noun, ref):
		return cluster.Deletion{}, fmt.Errorf("%s %q: %w: it is still being deleted; try again when it is gone", noun, ref, cluster.ErrConflict)
	case at < 0 && isRestoring(r, tenant, noun, ref):
		return cluster.Deletion{}, cluster.About("deletion", "", fmt.Errorf("deleted %s %q: %w: no node has reported a copy from before its restore; "+
			"after a lost node has returned, see `ciao list volumes --deleted` and `ciao list instances --deleted`", noun, ref, cluster.ErrNotFound))
	case at < 0:
		return cluster.Deletion{}, cluster.About("deletion", "", fmt.Errorf("deleted %s %q: %w: it had no data, or that was undeleted, or has been purged or has expired; "+
			"`ciao list %[1]ss --deleted` shows what is kept", noun, ref, cluster.ErrNotFound))
	}
	return state.Deletions.Get(r, all[at].ID) // protects it
}

func leaving(r store.Reader, tenant, noun, ref string) bool {
	if noun == "volume" {
		v, err := state.Volumes.Find(r, tenant, ref)
		return err == nil && v.State == cluster.VolumeDeleting
	}
	i, err := state.Instances.Find(r, tenant, ref)
	if err != nil || i.Desired == cluster.WantDeleted || i.Retired {
		return err == nil
	}
	s, err := state.Services.Get(r, i.Service)
	return err == nil && (s.Deleting || !i.Member.Kept && !slices.Contains(s.Numbers, i.Number))
}

func checkNode(r store.Reader, d cluster.Deletion) error {
	if d.Node == inCeph {
		return nil
	}
	switch n, err := state.Nodes.Get(r, d.Node); {
	case err != nil:
		return state.Conflictf("its data was on node %s, which has been removed", d.Node)
	case n.State == cluster.NodeMissing:
		return state.Conflictf("its data is on node %s, which is not connected; try again when it is back", state.NodeName(n))
	case n.Evacuated && d.Subject.Instance != nil:
		return state.Conflictf("its data is on node %s, which is evacuated; try again when an operator has run `ciao uncordon %[1]s`", state.NodeName(n))
	}
	return nil
}

func (u *undeletion) taken(name string) error {
	remedy := "give it another name (--as), or replace the present one (--replace)"
	if u.As != "" {
		remedy = "choose another"
	}
	return state.Final(cluster.NameTaken(u.Noun, name, remedy))
}

func (u *undeletion) volume(result *Result) (err error) {
	d := result.Deletion
	present, exists := state.PeekVolume(u.tx, u.Tenant, result.Name)
	switch {
	case result.Name == "" || !exists || present.State == cluster.VolumeDeleting: // Add waits for its name
	case !u.Replace:
		return u.taken(result.Name)
	default:
		return u.replaceVolume(present, result)
	}
	if d.Node == inCeph {
		return u.volumeInCeph(result)
	}
	v, restore, err := subject.CreateVolume(u.tx, u.site, subject.FromDeletion(d), subject.VolumeOptions{Name: result.Name})
	result.ID, result.Restore = v.ID, restore
	return err
}

func (u *undeletion) replaceVolume(present cluster.Volume, result *Result) error {
	v, err := state.Volumes.Get(u.tx, present.ID) // protects it
	if err == nil {
		err = followData(u.tx, &v, result.Deletion.Node)
	}
	switch {
	case err != nil:
		return err
	case v.Instance != "" && (v.Shared() || v.Node != "" && v.Node != result.Deletion.Node):
		return usedElsewhere(u.tx, v, result.Deletion.Node)
	case v.Instance != "":
		result.ID = v.ID
		result.Restore, err = subject.Rollback(u.tx, subject.VolumeTarget(v), subject.FromDeletion(result.Deletion), subject.RollbackOptions{})
		return err
	}
	v.State, v.Reason, u.cleared = cluster.VolumeDeleting, "", true
	return cmp.Or(state.VolumeActivities(u.tx, v).Refuse(state.OpReplace), state.Volumes.Put(u.tx, v))
}

// volumeInCeph undeletes a volume without a node, because deleting it left the RBD image unchanged.
func (u *undeletion) volumeInCeph(result *Result) error {
	v := result.Deletion.Subject.Volumes[0]
	if v.Name != result.Name {
		v.Name, v.Owner, v.Directory, v.Service, v.Project, v.LastMounts = result.Name, "", "", "", "", nil
	}
	v.State, v.Reason, v.Token, result.ID = cluster.VolumeAvailable, "", state.NextToken(v), v.ID
	v.Lineage = subject.FreeLineage(u.tx, v.Tenant, v.LineageID())
	event := cluster.Event{Severity: cluster.Info, Tenant: v.Tenant, Reason: "Restored", Message: "Volume " + state.VolumeName(v) + " was undeleted."}
	if err := cmp.Or(u.site.CheckVolume(v), state.Volumes.Add(u.tx, v)); err != nil {
		return err
	}
	return errors.Join(state.Deletions.Delete(u.tx, result.Deletion.ID), state.PutEvent(u.tx, event))
}

func (u *undeletion) instance(result *Result) error {
	present, err := state.Instances.Find(u.tx, u.Tenant, result.Name)
	// Nodes do not track services, so an instance that was deleted while its node was lost returns
	// without its service.
	if old := *result.Deletion.Subject.Instance; u.Replace && old.Service == "" && present.Service != "" {
		old.Service, old.Number = present.Service, present.Number
		result.Deletion.Subject.Instance = &old
	}
	d := result.Deletion
	member := d.Subject.Instance.Service != "" && result.Name == d.Subject.Instance.Name
	from, warnings := u.copyOf(d)
	if err := subject.CheckVolumesOf(u.tx, from); !member && err != nil {
		return err
	}
	switch {
	case member && len(from.Parts) == 0:
		return state.Conflictf("volumes covered all VOLUME data of instance %s; to read that, undelete it with --as while its service has the volumes", result.Name)
	case err != nil, present.Desired == cluster.WantDeleted: // Admit waits for its name
	case !u.Replace:
		return u.taken(result.Name)
	case member != (present.Service != ""), present.Job != "":
		return state.Conflictf("instance %s does not belong to the same service as the deleted one; use --as, or delete it and run `ciao undelete instance %s`", present.Name, d.ID)
	default:
		if err := subject.CheckCanGet(u.tx, present, d); member && err != nil {
			return err
		}
		if err := from.CheckGrants(u.tx, d.Subject.Instance.Spec); !member && err != nil {
			return err
		}
		state.WantDeleted(&present, time.Now().UTC())
		if u.cleared = !member; u.cleared {
			present.Grace = min(present.StopGrace(), replacedGrace)
		}
		if err := state.Instances.Put(u.tx, present); err != nil || !member {
			return err
		}
	}
	if old := d.Subject.Instance; member {
		s, err := state.Services.Find(u.tx, u.Tenant, strings.TrimSuffix(old.Name, "-"+strconv.Itoa(old.Number)))
		result.Replacing = err == nil && !s.Deleting && slices.Contains(s.Numbers, old.Number)
		return await(u.tx, d)
	}
	i, restore, err := subject.CreateInstance(u.tx, u.site, from, result.Name)
	result.ID, result.Restore = i.ID, restore
	result.Restore.Warnings = slices.Concat(warnings, restore.Warnings)
	return err
}

// copyOf returns a deletion as a copy, without the parts that the instance cannot get back. With a
// new name, it omits volumes that are gone or in use. It always omits VOLUME data that a volume
// covers, which stays in the deletion.
func (u *undeletion) copyOf(d cluster.Deletion) (from subject.Copy, warnings []string) {
	from, id := subject.FromDeletion(d), d.Subject.Instance.ID
	from.Subject.Volumes = slices.DeleteFunc(slices.Clone(d.Subject.Volumes), func(old cluster.Volume) bool {
		v, exists := state.PeekVolume(u.tx, u.Tenant, cmp.Or(old.Name, old.ID))
		without := u.As != "" && !old.Ephemeral && (!exists || v.Instance != "" || v.Stays() && v.Node != d.Node)
		if without {
			warnings = append(warnings, fmt.Sprintf("it does not get volume %s, which is gone, in use or on another node", state.VolumeName(old)))
		}
		return without
	})
	from.Parts = slices.DeleteFunc(slices.Clone(d.Parts), func(p cluster.Part) bool {
		for _, v := range from.Subject.Volumes {
			if slices.ContainsFunc(v.PlacesIn(id), func(at cluster.VolumePlace) bool {
				return p.Target != "" && strings.HasPrefix(p.Target+"/", at.Target+"/")
			}) {
				warnings = append(warnings, fmt.Sprintf("the VOLUME data in %s stays deleted, because volume %s covers it; --as gets it now", p.Target, state.VolumeName(v)))
				return true
			}
		}
		return false
	})
	return from, warnings
}

// await reserves a deletion for the next instance with its name, and cancels any earlier
// reservation.
func await(tx store.Tx, d cluster.Deletion) (err error) {
	for _, other := range slices.Collect(state.Deletions.By(tx, state.ByAwaited, d.Tenant+"/"+d.Subject.Instance.Name)) {
		other.Awaited = false
		err = errors.Join(err, state.Deletions.Put(tx, other))
	}
	d.Awaited = true
	return errors.Join(err, state.SerializeTenant(tx, d.Tenant), state.Deletions.Put(tx, d))
}

// Purge begins to erase a deletion that the transaction has read.
func Purge(tx store.Tx, d *cluster.Deletion) error {
	if _, _ = state.Usages.Get(tx, d.Tenant); beingUndone(tx, *d) { // every new restore writes that row
		return state.Conflictf("deleted %s is being undeleted; wait until that has finished", subject.Title(d.Subject))
	}
	return state.Deletions.Put(tx, state.Purged(*d))
}
