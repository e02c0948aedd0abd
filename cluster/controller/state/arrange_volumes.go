package state

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state/quota"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// ArrangeVolumes gives an instance of the current revision the volumes that its recipe lists now,
// before it starts again. Volumes that left the list are detached and kept. Its ephemeral volumes
// must be those of the recipe, except for read-only copies of images, which are replaced. An
// instance whose recipe lists other volumes is left alone.
func (s Site) ArrangeVolumes(tx store.Tx, service cluster.Service, i *cluster.Instance) error {
	if !slices.Equal(i.Spec.Volumes, service.Current.Spec.Volumes) || i.Kind != service.Current.Spec.Kind {
		return nil
	}
	mounted := MountsOf(tx, i.ID)
	if err := PackEvents(tx, func(tx store.Tx) error { return s.arrangeVolumes(tx, service, *i) }); err != nil {
		return err
	}
	for _, m := range MountsOf(tx, i.ID) {
		stays := slices.ContainsFunc(mounted, func(h Mount) bool {
			return h.Place.Target == m.Place.Target && (h.Volume.ID == m.Volume.ID || copiedImage(h.Volume) != "" && copiedImage(m.Volume) != "")
		})
		i.Member.Hides = i.Member.Hides || !stays && !m.TakesCopy()
	}
	return nil
}

func (s Site) arrangeVolumes(tx store.Tx, service cluster.Service, i cluster.Instance) error {
	t, err := s.memberTemplate(tx, service, i.Number)
	if err != nil {
		return err
	}
	if home := HomeOf(tx, service); home != "" && i.Node != "" && i.Node != home {
		return Conflictf("its volumes need node %s, and it is on node %s", home, i.Node)
	}
	mounted := MountsOf(tx, i.ID)
	places := map[string][]cluster.VolumePlace{} // by id
	var added []cluster.Volume
	// New copies may use the quota of the outdated ones, which stay charged until they are deleted.
	_, outdated := exchangedCopies(mounted, t.volumes)
	credit := func(u cluster.Usage) error {
		if u == (cluster.Usage{}) { // a write of the usage row would conflict with other transactions
			return nil
		}
		return GiveBack(tx, i.Tenant, u)
	}
	if err := credit(outdated); err != nil {
		return err
	}
	for _, v := range t.volumes {
		at := slices.IndexFunc(mounted, func(h Mount) bool {
			return h.Volume.Ephemeral && places[h.Volume.ID] == nil && copiedImage(h.Volume) == copiedImage(v)
		})
		if v.Ephemeral && at >= 0 {
			places[mounted[at].Volume.ID] = []cluster.VolumePlace{v.Place}
			continue
		}
		v.ID, v.Created = uuid.NewString(), time.Now().UTC()
		places[v.ID] = []cluster.VolumePlace{v.Place}
		v.State, v.Place = cluster.VolumeAvailable, cluster.VolumePlace{}
		if err := Volumes.Add(tx, v); err != nil {
			return err
		}
		added = append(added, v)
	}
	if err := credit(quota.Sub(cluster.Usage{}, outdated)); err != nil {
		return err
	}
	for _, one := range t.attached {
		v, err := Volumes.Find(tx, i.Tenant, one.Volume)
		if err != nil {
			return err
		}
		if places[v.ID] == nil && v.PlacesIn(i.ID) == nil {
			added = append(added, v)
		}
		places[v.ID] = append(places[v.ID], one.Place)
	}
	for _, v := range slices.Collect(Volumes.By(tx, ByInstance, i.ID)) {
		if err := moveOrDetach(tx, v, i, places[v.ID]); err != nil {
			return err
		}
	}
	for _, v := range added {
		if err := s.AttachVolume(tx, &v, i, places[v.ID][0]); err != nil {
			return fmt.Errorf("volume %q: %w", VolumeName(v), err)
		}
		setPlaces(&v, i.ID, places[v.ID]) // all of them, and in the recipe's order
		if err := errors.Join(Volumes.Put(tx, v), PutEvent(tx, HandoverEvent(v, i, true))); err != nil {
			return err
		}
	}
	return nil
}

// copiedImage returns the digest of the image that a volume is an ephemeral, read-only copy of, or
// "" for any other volume.
func copiedImage(v cluster.Volume) string {
	if !v.Ephemeral || !v.Place.ReadOnly || v.Content != cluster.ContentFiles || v.Image == nil {
		return ""
	}
	return v.Image.Digest
}

// exchangedCopies returns the usage of the read-only copies that an instance lacks, and of those
// that it no longer needs.
func exchangedCopies(mounted []Mount, wanted []cluster.Volume) (lacking, outdated cluster.Usage) {
	var has, lacks []cluster.Volume
	for _, m := range mounted {
		if copiedImage(m.Volume) != "" {
			has = append(has, m.Volume)
		}
	}
	for _, v := range wanted {
		if at := slices.IndexFunc(has, func(h cluster.Volume) bool { return copiedImage(h) == copiedImage(v) }); at >= 0 {
			has = slices.Delete(has, at, at+1)
		} else if copiedImage(v) != "" {
			lacks = append(lacks, v)
		}
	}
	return VolumesUsage(lacks, 1), VolumesUsage(has, 1)
}

// moveOrDetach gives a volume of an instance its new places, and detaches it if there are none.
func moveOrDetach(tx store.Tx, v cluster.Volume, i cluster.Instance, places []cluster.VolumePlace) error {
	switch {
	case len(places) == 0 && copiedImage(v) != "":
		LeaveVolume(&v, i.ID)
		v.State = cluster.VolumeDeleting
		return Volumes.Put(tx, v)
	case len(places) == 0:
		LeaveVolume(&v, i.ID)
		return errors.Join(Volumes.Put(tx, v), PutEvent(tx, HandoverEvent(v, i, false)))
	case !slices.Equal(places, v.PlacesIn(i.ID)):
		setPlaces(&v, i.ID, places)
		return Volumes.Put(tx, v)
	}
	return nil
}
