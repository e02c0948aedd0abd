package state

import (
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// Mount is a volume at one place in one instance. Volume.Place may be another instance's.
type Mount struct {
	Volume cluster.Volume
	Place  cluster.VolumePlace
}

// MountsOf returns the mounts of an instance, in order. A shared volume may appear more than once.
func MountsOf(r store.Reader, instance string) (mounts []Mount) {
	for v := range Volumes.By(r, ByInstance, instance) {
		for _, place := range v.PlacesIn(instance) {
			mounts = append(mounts, Mount{v, place})
		}
	}
	sorting.Sort(mounts, func(a, b Mount) int { return a.Place.Number - b.Place.Number })
	return mounts
}

// SharesVolumes reports whether an instance has a shared mount.
func SharesVolumes(r store.Reader, instance string) bool {
	for v := range Volumes.By(r, ByInstance, instance) {
		if v.Place.Shared { // all its mounts are, or it has only this one
			return true
		}
	}
	return false
}

// KeepsCoveredFiles reports whether the volume, if it is empty, gets a copy of the files at its
// target that outlives the instance.
func (m Mount) KeepsCoveredFiles() bool {
	return m.Volume.Content == cluster.ContentFiles && !m.Place.ReadOnly && !m.Volume.Ephemeral
}

func (m Mount) mayTakeCopy() bool {
	return !m.Volume.Made && m.Volume.Image == nil && m.Volume.Source == "" && m.KeepsCoveredFiles()
}

// TakesCopy reports whether the volume is empty, and will keep the files that it covers. That is
// never certain of a shared volume, because another instance may fill it first.
func (m Mount) TakesCopy() bool { return m.mayTakeCopy() && !m.Place.Shared && m.Place.Subpath == "" }

// AwaitsCopy reports whether a new, empty volume has yet to get a copy of the files that it covers
// in an instance.
func AwaitsCopy(v cluster.Volume, i cluster.Instance) bool {
	return v.State == cluster.VolumeAttached && HasLocalFiles(i) &&
		slices.ContainsFunc(v.PlacesIn(i.ID), func(place cluster.VolumePlace) bool { return Mount{v, place}.mayTakeCopy() })
}

func mountsOfOthers(v cluster.Volume, instance string) []cluster.VolumeMount {
	return slices.DeleteFunc(v.Mounts(), func(m cluster.VolumeMount) bool { return m.Instance == instance })
}

// LeaveVolume takes a volume from one instance. It stays attached if others have it.
func LeaveVolume(v *cluster.Volume, instance string) {
	if others := mountsOfOthers(*v, instance); len(others) > 0 {
		v.SetMounts(others)
	} else {
		DetachVolume(v)
	}
}

// setPlaces replaces the mounts of an instance that has a volume. They stay shared as long as the
// volume has more than one.
func setPlaces(v *cluster.Volume, instance string, places []cluster.VolumePlace) {
	mounts := mountsOfOthers(*v, instance)
	several := len(mounts)+len(places) > 1
	at := slices.IndexFunc(v.Mounts(), func(m cluster.VolumeMount) bool { return m.Instance == instance })
	for k, place := range places {
		place.Shared = place.Shared || several
		mounts = slices.Insert(mounts, at+k, cluster.VolumeMount{Instance: instance, Place: place})
	}
	v.SetMounts(mounts)
}

// ReleaseNode lets a volume that was never created go to any node, now that an instance has left
// its node. It stays if another instance has it there, because that may have written to it.
func ReleaseNode(r store.Reader, v *cluster.Volume, instance string) {
	placed := func(m cluster.VolumeMount) bool { return peek(r, Instances, m.Instance).Node != "" }
	if !v.Stays() && v.Restoring == "" && !slices.ContainsFunc(mountsOfOthers(*v, instance), placed) {
		v.Node = ""
	}
}
