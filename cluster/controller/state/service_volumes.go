package state

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state/quota"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/volumename"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// The volumes of a service's instances are found by name alone, so they outlive revisions,
// instances and the service. A file system is named after its target: db-1-var-lib-data. A VM's
// disks have no target, and are db-1-disk0, db-1-disk1 and so on.

// PerNumber reports whether each number of a service has a lasting volume for this entry.
func PerNumber(v cluster.VolumeSpec) bool { return v.Volume == "" && !v.Ephemeral }

func volumeNamed(r store.Reader, tenant, name string) (cluster.Volume, bool) {
	for v := range Volumes.By(r, ByName, tenant+"/"+name) {
		return v, true
	}
	return cluster.Volume{}, false
}

// VolumeNames names the volume of each entry of an instance's recipe; empty where the entry is not
// PerNumber.
func VolumeNames(r store.Reader, tenant, instance string, spec cluster.WorkloadSpec) []string {
	if spec.Kind == cluster.KindVM {
		return diskNames(r, tenant, instance, spec.Volumes)
	}
	names := make([]string, len(spec.Volumes))
	for k, v := range spec.Volumes {
		if PerNumber(v) {
			names[k] = volumename.For(instance, v.Target)
		}
	}
	return names
}

// diskNames gives each entry the first existing disk that is as it describes, so that disks follow
// their entries when the list is reordered. The other entries take the disk of their position, or
// else a new one.
func diskNames(r store.Reader, tenant, instance string, entries []cluster.VolumeSpec) []string {
	name := func(n int) string { return instance + "-disk" + strconv.Itoa(n) }
	names := make([]string, len(entries))
	assign := func(suits func(k, n int, disk cluster.Volume, exists bool) bool) {
		for k := range entries {
			for n := 0; PerNumber(entries[k]) && names[k] == "" && n < maxDisks; n++ {
				disk, exists := volumeNamed(r, tenant, name(n))
				if !slices.Contains(names, name(n)) && suits(k, n, disk, exists) {
					names[k] = name(n)
				}
			}
		}
	}
	assign(func(k, _ int, disk cluster.Volume, exists bool) bool {
		disk.SizeMiB = cmp.Or(disk.DeclaredMiB, disk.SizeMiB)
		return exists && describes(entries[k], disk)
	})
	assign(func(k, _ int, disk cluster.Volume, exists bool) bool { return exists && describes(entries[k], disk) })
	assign(func(k, n int, _ cluster.Volume, _ bool) bool { return n == k })
	assign(func(_, _ int, _ cluster.Volume, exists bool) bool { return !exists })
	assign(func(int, int, cluster.Volume, bool) bool { return true })
	return names
}

const byLastMount = "last-mount"

// lastMountKeys are the projects and services that a volume remembers.
func lastMountKeys(v cluster.Volume) (keys []string) {
	for _, m := range v.Remembered() {
		keys = append(keys, v.Tenant+"/"+m.Project+"/", v.Tenant+"/"+m.Project+"/"+m.Service)
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

// VolumesLeftBy returns the volumes that remember a deleted service of a project, sorted by name.
// An empty name stands for any service.
func VolumesLeftBy(r store.Reader, tenant, project, service string) []cluster.Volume {
	return sorting.Sorted(Volumes.By(r, byLastMount, tenant+"/"+project+"/"+service), func(a, b cluster.Volume) int { return cmp.Compare(a.Name, b.Name) })
}

// findVolume is Volumes.Find, but a lookup by name costs the transaction no operation.
func findVolume(r store.Reader, tenant, ref string) (cluster.Volume, error) {
	if v, found := volumeNamed(r, tenant, ref); found {
		return v, nil
	}
	return Volumes.Find(r, tenant, ref)
}

// maxDisks bounds the names of one number's disks, including those that left the workload.
const maxDisks = 4 * cluster.MaxMountsPerInstance

// describes reports whether a disk may have been created for an entry.
func describes(entry cluster.VolumeSpec, disk cluster.Volume) bool {
	switch {
	case entry.SizeMiB != 0 && entry.SizeMiB != disk.SizeMiB:
		return false
	case entry.CopyOf != "":
		return entry.SizeMiB != 0 || disk.Source != "" || disk.Image != nil
	case disk.Image == nil:
		return entry.Image == ""
	}
	return entry.Image == disk.Image.Name || entry.Image == disk.Image.ID
}

// memberTemplate describes the instance of a number. It attaches the number's volumes that exist,
// and creates the others.
func (s Site) memberTemplate(r store.Reader, service cluster.Service, number int) (Template, error) {
	recipe := service.Current.Recipe
	names := VolumeNames(r, service.Tenant, MemberName(service, number), recipe.Spec)
	recipe.Spec.Volumes = slices.Clone(recipe.Spec.Volumes)
	for k, name := range names {
		if _, exists := volumeNamed(r, service.Tenant, name); name != "" && exists {
			entry := &recipe.Spec.Volumes[k]
			*entry = cluster.VolumeSpec{Volume: name, Target: entry.Target, ReadOnly: entry.ReadOnly, Subpath: entry.Subpath}
		}
	}
	t, err := s.TemplateOf(r, service.Tenant, recipe)
	for k, one := range t.attached {
		if v, exists := PeekVolume(r, service.Tenant, one.Volume); exists && sharesMeanwhile(r, service, v) {
			t.attached[k].Place.Shared = true
		}
	}
	for k := range t.volumes {
		t.volumes[k].Name, t.volumes[k].Owner = names[t.volumes[k].Place.Number], service.Spec.Project
	}
	return t, err
}

// missingVolumes returns what the numbers' new and grown volumes will add to the tenant's usage. It
// refuses existing volumes that the service cannot use.
func (s Site) missingVolumes(r store.Reader, service cluster.Service, numbers []int) (usage cluster.Usage, err error) {
	if len(service.Current.Spec.Volumes) == 0 {
		return usage, nil
	}
	if len(numbers) > 0 && namesVolumes(service.Current.Spec) {
		if err := groupOfService(r, service).check(); err != nil {
			return usage, err
		}
	}
	filled := map[int]string{} // with the instance's id
	for i := range Instances.By(r, ByService, service.ID) {
		if !i.Retired || filled[i.Number] == "" {
			filled[i.Number] = i.ID
		}
	}
	for _, number := range numbers {
		t, err := s.memberTemplate(r, service, number)
		if err != nil {
			return usage, err
		}
		if id := filled[number]; id != "" { // it gets larger copies only after it has stopped
			growth := positive(quota.Sub(exchangedCopies(MountsOf(r, id), t.volumes)))
			usage.Volumes, usage.DiskMiB = usage.Volumes+growth.Volumes, usage.DiskMiB+growth.DiskMiB
		}
		for _, v := range t.volumes {
			if !v.Ephemeral || filled[number] == "" {
				usage.Volumes, usage.DiskMiB = usage.Volumes+1, usage.DiskMiB+v.SizeMiB
			}
		}
		for _, one := range t.attached {
			if err := checkUsable(r, service, one); err != nil {
				return usage, err
			}
			v, _ := PeekVolume(r, service.Tenant, one.Volume)
			usage.DiskMiB += max(0, service.Current.Spec.Volumes[one.Place.Number].SizeMiB-v.SizeMiB)
		}
	}
	return usage, nil
}

// checkUsable refuses an existing volume that an instance of the service could never get.
func checkUsable(r store.Reader, service cluster.Service, one Attachment) error {
	v, err := findVolume(r, service.Tenant, one.Volume)
	if err != nil {
		return err
	}
	spec := service.Current.Spec
	entry := spec.Volumes[one.Place.Number]
	if PerNumber(entry) { // CheckVolumeClaims is for the others
		if err := checkClaim(r, service, v, false); err != nil {
			return fmt.Errorf("volume %q: %w", one.Volume, err)
		}
	}
	if err := checkGrowth(r, v, max(entry.SizeMiB, v.SizeMiB)); err != nil {
		return fmt.Errorf("volume %q: %w", one.Volume, err)
	}
	if node := spec.Requirements.Node; node != "" && v.Stays() && v.Node != node {
		return onOtherNode(one.Volume, v.Node, node)
	}
	return cluster.Wrap(checkContent(v, spec.Kind), "volume %q", one.Volume)
}
