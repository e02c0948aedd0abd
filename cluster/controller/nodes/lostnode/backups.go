package lostnode

import (
	"errors"
	"fmt"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/data/subject"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

var errOnlyDeleted = errors.New("except a deleted one")

// backupOf returns the backup from which one volume, or an instance's own data, is recovered. If
// no backup is consistent with the instance's other data, it returns both the error and the newest
// backup of the requested data.
//
// If parent is the id of a cluster repository, its backups are preferred, because a tenant may have
// deleted the others since the archive was saved.
func backupOf(r store.Reader, data subject.Target, parent string) (c subject.Copy, err error) {
	backups := subject.Backups{Store: r}
	if parent != "" {
		backups.Only = func(b cluster.Backup) bool {
			repository := state.Repositories.Peek(r, b.Repository)
			return repository != nil && repository.Parent == parent
		}
	}
	if data.Instance == nil {
		c, err = backups.OfVolume(data.Volumes[0])
	} else if c, err = backups.OfOwnData(*data.Instance); data.Instance.Spec.BootsFromVolume() {
		c, err = variablesOf(backups, *data.Instance)
	}
	switch {
	case errors.Is(err, subject.ErrNoCopy) && parent != "":
		return backupOf(r, data, "")
	case errors.Is(err, subject.ErrNoCopy) && backups.Deleted(data) != "":
		err = fmt.Errorf("%w %w, which `ciao undelete backup %s` brings back", err, errOnlyDeleted, backups.Deleted(data))
	case errors.Is(err, cluster.ErrConflict):
		c, _ = backups.Of(data)
	}
	return c, err
}

// variablesOf returns the newest backup of the UEFI variables of a VM, which have no lineage.
func variablesOf(backups subject.Backups, i cluster.Instance) (c subject.Copy, err error) {
	err = subject.ErrNoCopy
	for b := range state.Backups.By(backups.Store, state.ByOriginal, i.ID) {
		usable := b.State == cluster.CopyReady && b.Tenant == i.Tenant && (backups.Only == nil || backups.Only(b))
		if usable && b.Taken.After(c.Taken) && slices.ContainsFunc(b.Parts, isVariables) {
			c, err = subject.FromBackup(b), nil
		}
	}
	return c, err
}

func isVariables(p cluster.Part) bool { return p.Role == cluster.PartVariables }

// LatestBackup returns the backup that is needed to recover a tenant's volume, or its instance's
// own data. It prefers those of the cluster repository parent.
func LatestBackup(r store.Reader, tenant, id, parent string) (latest subject.Copy, found bool) {
	if v := state.Volumes.Peek(r, id); v != nil && v.Tenant == tenant {
		latest, _ = backupOf(r, subject.VolumeTarget(*v), parent)
	} else if i := state.Instances.Peek(r, id); i != nil && i.Tenant == tenant {
		latest, _ = backupOf(r, subject.Target{Instance: i}, parent)
	}
	return latest, latest.Source.Backup != ""
}

// pin exempts the last backups of lost data from retention. It runs in the transaction that records
// the loss, because the user may delete the volume or instance at any time afterwards.
func (s *step) pin(data subject.Target) error {
	together, _ := backupOf(s.tx, data, "")
	alone, _ := subject.Backups{Store: s.tx}.Of(data)
	for _, c := range []subject.Copy{together, alone} {
		if c.Source.Backup == "" {
			continue
		}
		b, err := state.Backups.Get(s.tx, c.Source.Backup)
		if err != nil {
			return err
		}
		for _, p := range b.Parts {
			lineage := b.Subject.LineageOf(p)
			lost := data.Owns(c, p) || data.Instance == nil && data.Volumes[0].LineageID() == lineage
			if lost && !slices.Contains(b.Lost, lineage) {
				b.Lost = append(slices.Clip(b.Lost), lineage)
			}
		}
		if err := state.Backups.Put(s.tx, b); err != nil {
			return err
		}
	}
	return nil
}
