package deletion

import (
	"fmt"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
)

// reassign makes a deletion that of a predecessor of the volume or instance that it will replace.
// It has another name if the user first undeleted it with --as to inspect it. It has no service if
// its instance was deleted while its node was lost, because nodes do not know services.
func (u *undeletion) reassign(d *cluster.Deletion, name string) error {
	if d.Subject.Instance == nil {
		v := d.Subject.Volumes[0]
		present, exists := state.PeekVolume(u.tx, u.Tenant, name)
		switch {
		case v.Name == name:
			return nil
		case !exists:
			return u.checkNoOtherName()
		}
		v.Name, v.Owner, v.Directory, v.Service, v.Project = name, present.Owner, present.Directory, present.Service, present.Project
		v.Folder, v.LastTarget, v.LastMounts, v.NoBackup = present.Folder, present.LastTarget, present.LastMounts, present.NoBackup
		d.Subject.Volumes = []cluster.Volume{v}
		return state.Deletions.Put(u.tx, *d)
	}
	i := *d.Subject.Instance
	present, err := state.Instances.Find(u.tx, u.Tenant, name)
	switch {
	case err != nil:
		return u.checkNoOtherName()
	case i.Name == name && (i.Service != "" || present.Service == ""):
		return nil
	case present.Service == "": // its successor would silently lack its volumes
		return state.Final(state.Conflictf("instance %s belongs to no service; delete it, repeat this without --replace, and attach its volumes", name))
	}
	i.Name, i.Service, i.Number = name, present.Service, present.Number
	d.Subject.Instance = &i
	return state.Deletions.Put(u.tx, *d)
}

// checkNoOtherName is for a replacement that finds nothing to replace. Its --as may be mistyped.
func (u *undeletion) checkNoOtherName() error {
	if u.As == "" {
		return nil
	}
	return fmt.Errorf("%w: there is no %s %s to replace; correct the name, or omit --replace", cluster.ErrInvalid, u.Noun, u.As)
}

// checkUndeletedAs explains that the requested data was recently undeleted under another name. It
// returns nil if that is not so, or if deleting it again would erase it.
func (u *undeletion) checkUndeletedAs() error {
	var last cluster.Restore
	for r := range state.Restores.By(u.tx, state.ByTenant, u.Tenant) {
		matches := r.From == "deleted "+u.Noun+" "+u.Ref || r.Source.Deletion == u.Ref && strings.HasPrefix(r.From, "deleted "+u.Noun)
		if matches && r.State == cluster.CopyReady && len(r.Parts) > 0 && r.Created.After(last.Created) {
			last = r
		}
	}
	if last.ID == "" {
		return nil
	}
	i, _ := state.PeekInstance(u.tx, last.Instance)
	old, name, outlook := strings.TrimPrefix(last.From, "deleted "+u.Noun+" "), i.Name, OfInstance(u.tx, u.site, i)
	if u.Noun == "volume" {
		v, _ := state.PeekVolume(u.tx, u.Tenant, last.Parts[0].Volume)
		name, outlook = v.Name, OfVolume(u.tx, u.site, v)
	}
	if name == old || outlook != Kept {
		return nil
	}
	return cluster.About("deletion", "", fmt.Errorf("deleted %s %q: %w: it was undeleted as %s; to give that data its old name, "+
		"run `ciao delete %[1]s %[4]s`, and then `ciao undelete %[1]s %[4]s --as %[2]s --replace`", u.Noun, old, cluster.ErrNotFound, name))
}
