package project

import (
	"cmp"
	"context"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/deploy/compose"
)

// sizeVolumes chooses the sizes of new volumes in Ceph for which the files give none.
func (u *upRun) sizeVolumes(ctx context.Context) error {
	if !slices.ContainsFunc(u.project.Files.Workloads, func(w config.Workload) bool { return len(w.Spec.Volumes) > 0 }) {
		return nil
	}
	defaults, err := u.client.VolumeDefaults(ctx)
	if err != nil {
		return err
	}
	if room := u.chooseSizes(defaults); room < compose.CephVolumeMiB {
		u.before.note("the quota disk_mib limits each new volume in Ceph to %d MiB; `ciao update volume NAME --size SIZE` grows one", room)
	}
	return nil
}

// chooseSizes edits the files, and returns the room that it gave to each volume. Under a quota, the
// volumes share a quarter of what the rest of the project leaves: a snapshot and a rollback to it
// take a quarter each, and they must still be able to grow.
func (u *upRun) chooseSizes(defaults api.VolumeDefaults) (room int64) {
	var sizes []*int64 // to add the room to
	var volumes, needed int64
	for n := range u.project.Files.Volumes {
		v := &u.project.Files.Volumes[n]
		if slices.ContainsFunc(u.before.Volumes, func(old api.Volume) bool { return old.Name == v.Name }) {
			continue
		}
		if v.DefaultSize && cmp.Or(v.Storage, defaults.Filesystems) == cluster.StorageCeph {
			if v.Image == "" || v.SizeMiB <= compose.VolumeMiB { // otherwise it is the size of a large folder
				v.SizeMiB = 0
			}
			sizes, volumes = append(sizes, &v.SizeMiB), volumes+1
		}
		needed += v.SizeMiB
	}
	for n, s := range u.project.Files.Services {
		spec, count := u.specOf(n), int64(max(*cmp.Or(s.Count, new(1)), 1))
		if !includes(u.before.Services, s.Name) {
			needed += count * spec.Requirements.DiskMiB
		}
		for k := range spec.Volumes {
			entry := &spec.Volumes[k]
			if entry.Volume != "" || entry.Ephemeral || defaults.Filesystems != cluster.StorageCeph {
				continue
			}
			if entry.SizeMiB = u.presentSize(s.Name, *entry); entry.SizeMiB == 0 {
				sizes, volumes = append(sizes, &entry.SizeMiB), volumes+count
			}
		}
	}
	room = compose.CephVolumeMiB
	if defaults.FreeMiB != nil && volumes > 0 {
		share := (*defaults.FreeMiB - needed) / 4 / volumes
		room = min(room, max(share-share%compose.VolumeMiB, compose.VolumeMiB))
	}
	for _, size := range sizes {
		*size += room
	}
	return room
}

// presentSize returns the size of an anonymous volume that a service has, or had before down; zero
// if it is new. That size is part of the workload, so another one would update the service and grow
// the volume.
func (u *upRun) presentSize(service string, entry cluster.VolumeSpec) (size int64) {
	if slices.Contains(u.renewed, service) {
		return 0
	}
	s, _ := u.before.Service(service)
	for _, old := range u.before.Workloads[s.Workload].Volumes {
		if old.Volume == "" && !old.Ephemeral && old.Target == entry.Target {
			return old.SizeMiB
		}
	}
	for _, v := range u.before.Volumes {
		if v.Name != "" && isMountOf(v, service, entry) {
			size = min(cmp.Or(size, v.SizeMiB), v.SizeMiB)
		}
	}
	return size
}
