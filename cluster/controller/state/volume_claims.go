package state

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// A service claims the volumes that its current revision names. Its instances follow one at a time,
// so they may still have a volume that it has given up, or have it exclusively though it is now
// shared. The rules here go by the claim, so that one apply can move a volume or change its
// sharing.

// entryFor returns the first entry of a workload that names a volume.
func entryFor(spec cluster.WorkloadSpec, v cluster.Volume) (cluster.VolumeSpec, bool) {
	for _, entry := range spec.Volumes {
		if entry.Volume != "" && (entry.Volume == v.Name || entry.Volume == v.ID) {
			return entry, true
		}
	}
	return cluster.VolumeSpec{}, false
}

// NamesVolume reports whether a workload names a volume.
func NamesVolume(spec cluster.WorkloadSpec, v cluster.Volume) bool {
	_, named := entryFor(spec, v)
	return named
}

func sharesIn(spec cluster.WorkloadSpec, v cluster.Volume) bool {
	entry, _ := entryFor(spec, v)
	return entry.Shared
}

// servicesNaming returns the services that claim a volume.
func servicesNaming(r store.Reader, v cluster.Volume) (services []cluster.Service) {
	for _, ref := range []string{v.ID, v.Name} {
		for s := range Services.By(r, byResource, v.Tenant+"/volume/"+ref) {
			if !s.Deleting {
				services = append(services, s)
			}
		}
	}
	return services
}

// managingService returns the service that will bring an instance's volumes in line with its
// current revision; false if there is none.
func managingService(r store.Reader, i cluster.Instance) (cluster.Service, bool) {
	if i.Service == "" || i.Member.Kept {
		return cluster.Service{}, false
	}
	s := peek(r, Services, i.Service)
	return s, s.ID != "" && !s.Deleting
}

// passingConflict is an ErrConflict that a pending deletion may lift.
func passingConflict(format string, arguments ...any) error {
	return fmt.Errorf("%w: %s", cluster.ErrConflict, fmt.Sprintf(format, arguments...))
}

// claimed is the refusal of a volume that another service claims.
type claimed struct{ error }

func (c claimed) Unwrap() error { return c.error }

// IsClaimed reports whether a service was refused a volume because of another service, so that it
// may get the volume once that one has been changed.
func IsClaimed(err error) bool { return errors.As(err, new(claimed)) }

// CheckVolumeClaims refuses a service whose current revision names a volume that it cannot have
// beside the volume's other users.
func CheckVolumeClaims(r store.Reader, service cluster.Service) error {
	if service.Spec.Count == 0 {
		return nil
	}
	listed := map[string]bool{}
	for _, entry := range service.Current.Spec.Volumes {
		v, exists := PeekVolume(r, service.Tenant, entry.Volume)
		if !exists {
			continue
		}
		err := checkClaim(r, service, v, entry.Shared)
		if listed[v.ID] && !(entry.Shared && sharesIn(service.Current.Spec, v)) {
			err = Conflictf("the workload lists it twice; set shared: true in each of its entries")
		}
		if listed[v.ID] = true; err != nil {
			return fmt.Errorf("volume %q: %w", entry.Volume, err)
		}
	}
	return nil
}

// checkClaim refuses a volume that the instances of a service would wait for in vain.
func checkClaim(r store.Reader, service cluster.Service, v cluster.Volume, shared bool) error {
	for _, other := range servicesNaming(r, v) {
		if other.ID != service.ID && !(shared && sharesIn(other.Current.Spec, v)) {
			err := claimed{passingConflict("service %s uses it; use another volume, or set shared: true for it in both workloads", other.Name)}
			return cluster.Diagnose(err, cluster.Diagnosis{Cause: cluster.CauseClaimedVolume, Volume: VolumeName(v), Service: other.Name})
		}
	}
	for _, m := range v.Mounts() {
		holder := peek(r, Instances, m.Instance)
		other, managed := managingService(r, holder)
		switch {
		case holder.Service == service.ID, shared && m.Place.Shared, isOneOff(holder):
		case !managed:
			return attachedTo(r, m, shared)
		case sharesIn(other.Current.Spec, v), m.Place.Shared && stopsSharing(service, v):
		case slices.Contains(VolumeNames(r, v.Tenant, holder.Name, other.Current.Spec), v.Name) && v.Name != "", v.Ephemeral:
			return claimed{attachedTo(r, m, shared)}
		case waitsFor(r, other, service.Name, map[string]bool{}):
			return Conflictf("service %s can give it up only after this service has been updated; remove the volume from %[1]s in an earlier apply", other.Name)
		}
	}
	return nil
}

// checkStaysEmpty keeps other instances from an empty volume that a service's pending update will
// mount over data. Only an unused volume gets a copy of that data; a used one would hide it.
func checkStaysEmpty(r store.Reader, v cluster.Volume, i cluster.Instance) error {
	v.Content = cmp.Or(v.Content, cluster.ContentFiles)
	for _, s := range servicesNaming(r, v) {
		entry, _ := entryFor(s.Current.Spec, v)
		if s.ID == i.Service || s.Rollout.Force || !(Mount{v, entry.Place(0)}).TakesCopy() {
			continue
		}
		around := func(outer cluster.VolumeSpec) bool {
			return !outer.Ephemeral && strings.HasPrefix(path.Clean(entry.Target), path.Clean(outer.Target)+"/")
		}
		for member := range Instances.By(r, ByService, s.ID) {
			hasData := DataOutsideVolumes(member) != "" || slices.ContainsFunc(member.Spec.Volumes, around)
			if hasData && v.PlacesIn(member.ID) == nil {
				return passingConflict("it must stay empty until it has a copy of the data of instance %s; "+
					"finish or roll back the update of service %s", member.Name, s.Name)
			}
		}
	}
	return nil
}

// waitsFor reports whether the update of a service waits for that of another one, directly or not:
// because it depends on it, or needs a volume that it has.
func waitsFor(r store.Reader, s cluster.Service, name string, seen map[string]bool) bool {
	seen[s.Name] = true
	var awaited []string
	for _, dependency := range s.Spec.DependsOn {
		awaited = append(awaited, dependency.Service)
	}
	for _, entry := range s.Current.Spec.Volumes {
		if v, _ := PeekVolume(r, s.Tenant, entry.Volume); v.Instance != "" && !v.Place.Shared {
			if holder, managed := managingService(r, peek(r, Instances, v.Instance)); managed && !sharesIn(holder.Current.Spec, v) {
				awaited = append(awaited, holder.Name)
			}
		}
	}
	for _, other := range awaited {
		for next := range Services.By(r, ByName, s.Tenant+"/"+other) {
			if other == name || !seen[other] && waitsFor(r, next, name, seen) {
				return true
			}
		}
	}
	return false
}

// stopsSharing reports whether a service's last good revision shared a volume that its current one
// does not share.
func stopsSharing(s cluster.Service, v cluster.Volume) bool {
	return s.Previous != nil && sharesIn(s.Previous.Spec, v) && !sharesIn(s.Current.Spec, v)
}

func isOneOff(i cluster.Instance) bool { return i.Spec.OneOff != nil }

// admitsOneOff reports whether a one-off container may join a mount. A service's exclusive one
// allows that, unless its node may be creating the instance; see admitsSharers.
func admitsOneOff(r store.Reader, m cluster.VolumeMount) bool {
	holder, err := Instances.Get(r, m.Instance) // protects it
	created := holder.State == cluster.Active || holder.State == cluster.Stopping || Ended(holder.State) || holder.Restarts > 0
	return m.Place.Shared || err == nil && holder.Service != "" && created
}

// sharesMeanwhile reports whether a service must share a volume that it claims exclusively: with a
// one-off container, or, if it stops sharing, with other services' instances, which have yet to
// give the volume up. They may depend on this service.
func sharesMeanwhile(r store.Reader, s cluster.Service, v cluster.Volume) bool {
	if v.Place.Shared && slices.ContainsFunc(v.Mounts(), func(m cluster.VolumeMount) bool { return isOneOff(peek(r, Instances, m.Instance)) }) {
		return true
	}
	return stopsSharing(s, v) && v.Place.Shared && !slices.ContainsFunc(v.Mounts(), func(m cluster.VolumeMount) bool {
		other, managed := managingService(r, peek(r, Instances, m.Instance))
		return !managed || other.ID == s.ID
	})
}

// admitsSharers reports whether a mount allows another instance to have the volume, too. An
// exclusive one does once its service shares the volume, unless its node may be creating the
// instance: that could replace the volume's directory.
func admitsSharers(r store.Reader, v cluster.Volume, m cluster.VolumeMount) bool {
	s, managed := managingService(r, peek(r, Instances, m.Instance))
	entry, named := entryFor(s.Current.Spec, v)
	switch {
	case !managed || !named:
		return m.Place.Shared
	case !entry.Shared || m.Place.Shared:
		return entry.Shared
	}
	holder, err := Instances.Get(r, m.Instance) // protects it
	return err == nil && (holder.State == cluster.Active || Ended(holder.State))
}

// attachedTo is the refusal of a volume because of one of its mounts.
func attachedTo(r store.Reader, m cluster.VolumeMount, wantsShared bool) error {
	holder, name := peek(r, Instances, m.Instance), InstanceName(r, m.Instance)
	switch {
	case m.Place.Shared && !wantsShared:
		return passingConflict("instance %s shares it; mount it as shared, too, or use another volume", name)
	case holder.Job != "":
		return passingConflict("instance %s is using it; wait until that has finished, or stop it with `ciao stop job %s`", name, JobName(r, holder.Job))
	case wantsShared && holder.Service != "":
		return passingConflict("instance %s does not share it; set shared: true for it in the workload of service %s, or wait until that is updated", name, ServiceName(r, holder.Service))
	case wantsShared:
		return passingConflict("it is attached to instance %s, which does not share it; detach it, and attach it as shared", name)
	}
	return passingConflict("it is attached to instance %s; detach it first", name)
}

// checkJoin refuses a new mount of a volume beside those that it has.
func checkJoin(r store.Reader, v cluster.Volume, i cluster.Instance, shared bool) error {
	for _, m := range v.Mounts() {
		admits := m.Place.Shared
		if shared && m.Instance != i.ID {
			admits = admitsSharers(r, v, m) || isOneOff(i) && admitsOneOff(r, m)
		}
		if !admits && isOneOff(i) && peek(r, Instances, m.Instance).Service != "" {
			return passingConflict("instance %s has it, and has not started yet; try again when it has, or stop it", InstanceName(r, m.Instance))
		}
		if !shared || !admits {
			return attachedTo(r, m, shared)
		}
	}
	return nil
}

// addMounts adds mounts that checkJoin has allowed.
func addMounts(v *cluster.Volume, added ...cluster.VolumeMount) error {
	mounts := append(v.Mounts(), added...)
	if len(mounts) > cluster.MaxVolumeMounts {
		return passingConflict("it would have %d mounts, and the limit is %d; use fewer instances", len(mounts), cluster.MaxVolumeMounts)
	}
	mounts[0].Place.Shared = mounts[0].Place.Shared || len(mounts) > 1
	v.SetMounts(mounts)
	return nil
}
