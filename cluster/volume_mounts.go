package cluster

import "slices"

// MaxVolumeMounts bounds the mounts of a volume that instances share. They are all on one node.
const MaxVolumeMounts = 256

// VolumeMount is one use of a volume by an instance.
type VolumeMount struct {
	Instance string      `json:"instance"`
	Place    VolumePlace `json:"place"`
}

// Mounts returns a copy of all mounts of the volume, the oldest first.
func (v Volume) Mounts() []VolumeMount {
	if v.Instance == "" {
		return nil
	}
	mounts := []VolumeMount{{v.Instance, v.Place}}
	if v.MoreMounts != nil {
		mounts = append(mounts, *v.MoreMounts...)
	}
	return mounts
}

// SetMounts replaces all mounts of the volume. It does not change its state.
func (v *Volume) SetMounts(mounts []VolumeMount) {
	v.Instance, v.Place, v.MoreMounts = "", VolumePlace{}, nil
	if len(mounts) > 0 {
		v.Instance, v.Place = mounts[0].Instance, mounts[0].Place
	}
	if len(mounts) > 1 {
		v.MoreMounts = new(slices.Clone(mounts[1:]))
	}
}

// Users returns the ids of the instances that have the volume, sorted.
func (v Volume) Users() (ids []string) {
	for _, m := range v.Mounts() {
		ids = append(ids, m.Instance)
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// PlacesIn returns where an instance has the volume.
func (v Volume) PlacesIn(instance string) (places []VolumePlace) {
	for _, m := range v.Mounts() {
		if m.Instance == instance {
			places = append(places, m.Place)
		}
	}
	return places
}

// Place is where an instance finds the volume of its workload's entry with that number.
func (v VolumeSpec) Place(number int) VolumePlace {
	return VolumePlace{
		Number:   number,
		Target:   v.Target,
		ReadOnly: v.ReadOnly,
		Subpath:  v.Subpath,
		Shared:   v.Shared,
	}
}

// LastMount is how a deleted service of a project had a volume.
type LastMount struct {
	Service string `json:"service"` // name
	Project string `json:"project"`
	Program string `json:"program"` // its image without the tag, or else its workload's name
	Number  int    `json:"number"`  // of the instance
	Target  string `json:"target,omitempty"`
	Subpath string `json:"subpath,omitempty"`
	Own     bool   `json:"own,omitempty"` // each instance had its own volume there

	ReadOnly bool `json:"read_only,omitempty"`
}

// Remembered returns a copy of the volume's last mounts, the oldest first.
func (v Volume) Remembered() []LastMount {
	if v.LastMounts == nil {
		return nil
	}
	return slices.Clone(*v.LastMounts)
}
