package state

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/store"
	"github.com/ciaocloud/ciao/cluster/volumename"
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

// volumeNames names the volume of each entry of an instance's recipe; empty where the entry is not
// PerNumber.
func volumeNames(r store.Reader, tenant, instance string, spec cluster.WorkloadSpec) []string {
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
	assign(func(k, _ int, disk cluster.Volume, exists bool) bool { return exists && describes(entries[k], disk) })
	assign(func(k, n int, _ cluster.Volume, _ bool) bool { return n == k })
	assign(func(_, _ int, _ cluster.Volume, exists bool) bool { return !exists })
	assign(func(int, int, cluster.Volume, bool) bool { return true })
	return names
}

// CheckVolumesStay refuses a revision with which one of the numbers would lose a volume that has
// data and get a new one, as after an edit of a target. A service without instances is judged by
// its first number.
func CheckVolumesStay(r store.Reader, service cluster.Service, before cluster.WorkloadSpec, numbers []int) error {
	if slices.Equal(before.Volumes, service.Current.Spec.Volumes) {
		return nil
	}
	if len(numbers) == 0 {
		numbers = []int{1}
	}
	for _, number := range numbers {
		instance := MemberName(service, number)
		had, _ := lastingVolumes(r, service.Tenant, instance, before)
		has, missing := lastingVolumes(r, service.Tenant, instance, service.Current.Spec)
		for _, v := range had {
			if v.Made && len(missing) > 0 && !slices.ContainsFunc(has, func(kept cluster.Volume) bool { return kept.ID == v.ID }) {
				return Conflictf("%s would get the new volume %s in place of %s, which has its data; undo that edit, or use --force, which keeps the old volume detached",
					instance, missing[0], VolumeName(v))
			}
		}
	}
	return nil
}

// DroppedVolume names a volume that may have data, and that one of the numbers has with one recipe
// and not with the next; empty if there is none.
func DroppedVolume(r store.Reader, service cluster.Service, from, to cluster.WorkloadSpec, numbers []int) string {
	if slices.Equal(from.Volumes, to.Volumes) {
		return ""
	}
	for _, number := range numbers {
		had, _ := lastingVolumes(r, service.Tenant, MemberName(service, number), from)
		has, _ := lastingVolumes(r, service.Tenant, MemberName(service, number), to)
		for _, v := range had {
			if (v.Made || v.Instance != "") && !slices.ContainsFunc(has, func(kept cluster.Volume) bool { return kept.ID == v.ID }) {
				return VolumeName(v)
			}
		}
	}
	return ""
}

// WaitingVolumes returns the detached volumes that the numbers would get by name alone.
func WaitingVolumes(r store.Reader, service cluster.Service, numbers []int) (waiting []cluster.Volume) {
	for _, number := range numbers {
		for _, name := range volumeNames(r, service.Tenant, MemberName(service, number), service.Current.Spec) {
			if v, exists := volumeNamed(r, service.Tenant, name); name != "" && exists && v.Instance == "" {
				waiting = append(waiting, v)
			}
		}
	}
	return waiting
}

// CheckVolumesOrigin refuses to give the numbers volumes that another project's service has left.
func CheckVolumesOrigin(r store.Reader, service cluster.Service, numbers []int) error {
	for _, v := range WaitingVolumes(r, service, numbers) {
		if v.Service != "" && v.Service != service.ID && v.Project != service.Spec.Project {
			return Conflictf("it would get volume %s, which has the data of an earlier service %s; choose another name, delete the volume, or use --force to take it over",
				v.Name, ofProject(v.Project))
		}
	}
	return nil
}

// MarkVolumes records a service in the lasting volumes of one of its instances.
func MarkVolumes(tx store.Tx, service cluster.Service, instance string) (err error) {
	for _, v := range slices.Collect(Volumes.By(tx, ByInstance, instance)) {
		if !v.Ephemeral && (v.Service != service.ID || v.Project != service.Spec.Project) {
			v.Service, v.Project = service.ID, service.Spec.Project
			if v.Owner != "" && slices.Contains(volumeNames(tx, v.Tenant, InstanceName(tx, instance), service.Current.Spec), v.Name) {
				v.Owner = v.Project // it was taken over with the service's name
			}
			err = errors.Join(err, Volumes.Put(tx, v))
		}
	}
	return err
}

// lastingVolumes returns the existing volumes that a recipe gives an instance, and the names of the
// lasting ones that it would create.
func lastingVolumes(r store.Reader, tenant, instance string, spec cluster.WorkloadSpec) (existing []cluster.Volume, missing []string) {
	for k, name := range volumeNames(r, tenant, instance, spec) {
		switch v, err := findVolume(r, tenant, cmp.Or(name, spec.Volumes[k].Volume)); {
		case err == nil:
			existing = append(existing, v)
		case name != "":
			missing = append(missing, name)
		}
	}
	return existing, missing
}

// findVolume is Volumes.Find, but a lookup by name costs the transaction no operation.
func findVolume(r store.Reader, tenant, ref string) (cluster.Volume, error) {
	if v, found := volumeNamed(r, tenant, ref); found {
		return v, nil
	}
	return Volumes.Find(r, tenant, ref)
}

// maxDisks bounds the names of one number's disks, including those that left the workload.
const maxDisks = 4 * cluster.MaxVolumesPerInstance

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
	names := volumeNames(r, service.Tenant, MemberName(service, number), recipe.Spec)
	recipe.Spec.Volumes = slices.Clone(recipe.Spec.Volumes)
	for k, name := range names {
		if _, exists := volumeNamed(r, service.Tenant, name); name != "" && exists {
			entry := &recipe.Spec.Volumes[k]
			*entry = cluster.VolumeSpec{Volume: name, Target: entry.Target, ReadOnly: entry.ReadOnly, Subpath: entry.Subpath}
		}
	}
	t, err := s.TemplateOf(r, service.Tenant, recipe)
	for k, one := range t.attached {
		if v, exists := peekVolume(r, service.Tenant, one.Volume); exists && sharesMeanwhile(r, service, v) {
			t.attached[k].Place.Shared = true
		}
	}
	for k := range t.volumes {
		t.volumes[k].Name, t.volumes[k].Owner = names[t.volumes[k].Place.Number], service.Spec.Project
	}
	return t, err
}

// missingVolumes returns what the volumes that the numbers still need count against the quota. It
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
	own, filled := map[string]bool{}, map[int]bool{}
	for i := range Instances.By(r, ByService, service.ID) {
		own[i.ID], filled[i.Number] = true, true
	}
	for _, number := range numbers {
		t, err := s.memberTemplate(r, service, number)
		if err != nil {
			return usage, err
		}
		for _, v := range t.volumes {
			if !v.Ephemeral || !filled[number] {
				usage.Volumes, usage.DiskMiB = usage.Volumes+1, usage.DiskMiB+v.SizeMiB
			}
		}
		for _, one := range t.attached {
			if err := checkUsable(r, service, own, one); err != nil {
				return usage, err
			}
		}
	}
	return usage, nil
}

// checkUsable refuses an existing volume that an instance of the service could never get.
func checkUsable(r store.Reader, service cluster.Service, own map[string]bool, one Attachment) error {
	v, err := findVolume(r, service.Tenant, one.Volume)
	if err != nil {
		return err
	}
	refuse := func(format string, arguments ...any) error {
		err := fmt.Errorf("volume %q: %w: %s", one.Volume, cluster.ErrConflict, fmt.Sprintf(format, arguments...))
		if own[v.Instance] { // no pending deletion will change it
			return Final(err)
		}
		return err
	}
	spec := service.Current.Spec
	entry := spec.Volumes[one.Place.Number]
	if PerNumber(entry) { // CheckVolumeClaims is for the others
		if err := checkClaim(r, service, v, false); err != nil {
			return fmt.Errorf("volume %q: %w", one.Volume, err)
		}
	}
	switch node := spec.Requirements.Node; {
	case entry.SizeMiB > v.SizeMiB:
		return refuse("it has %d MiB, and volumes cannot grow; keep size_mib: %d, or add another volume", v.SizeMiB, v.SizeMiB)
	case node != "" && v.Stays() && v.Node != node:
		return onOtherNode(one.Volume, v.Node, node)
	}
	return cluster.Wrap(checkContent(v, spec.Kind), "volume %q", one.Volume)
}
