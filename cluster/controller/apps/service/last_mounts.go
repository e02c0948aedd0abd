package service

import (
	"errors"
	"fmt"
	"slices"

	"github.com/distribution/reference"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Volumes outlive their services. They record how a deleted service of a project mounted them, so
// that an edit gets the same verdict whether or not the service was deleted in between.

// maxLastMountBytes bounds the text that one volume remembers. The oldest entries go first.
const maxLastMountBytes = 4096

// RememberMounts records the mounts of a service's first instance in their volumes. A plan calls it
// for the services that have left its manifest.
func RememberMounts(tx store.Tx, s cluster.Service) error {
	if s.Spec.Project == "" {
		return nil
	}
	number := numbersOrFirst(s)[0]
	changed := map[string]cluster.Volume{}
	for _, m := range mountsOf(tx, s, s.Current.Spec, number) {
		if !m.hasData() {
			continue
		}
		v, seen := changed[m.volume.ID]
		if !seen {
			v = withoutLastMounts(m.volume, s.Name)
		}
		all := append(v.Remembered(), cluster.LastMount{
			Service:  s.Name,
			Project:  s.Spec.Project,
			Program:  programOf(s),
			Number:   number,
			Target:   m.Target,
			Subpath:  m.Subpath,
			ReadOnly: m.ReadOnly,
			Own:      state.PerNumber(m.VolumeSpec),
		})
		for len(all) > 1 && len(fmt.Sprint(all)) > maxLastMountBytes {
			all = all[1:]
		}
		v.LastMounts = &all
		changed[v.ID] = v
	}
	var failures []error
	for _, v := range changed {
		failures = append(failures, state.Volumes.Put(tx, v))
	}
	return errors.Join(failures...)
}

// programOf identifies a service's program across upgrades: by its image without the tag, or else
// by its workload.
func programOf(s cluster.Service) string {
	if named, err := reference.ParseNormalizedNamed(s.Current.Spec.Image); err == nil && s.Current.Image == nil {
		return named.Name()
	}
	if s.Current.Spec.Image != "" {
		return s.Current.Spec.Image
	}
	return s.Current.Name
}

func withoutLastMounts(v cluster.Volume, service string) cluster.Volume {
	others := slices.DeleteFunc(v.Remembered(), func(m cluster.LastMount) bool { return m.Service == service })
	if v.LastMounts = nil; len(others) > 0 {
		v.LastMounts = &others
	}
	return v
}

func rememberedMount(v cluster.Volume, last cluster.LastMount) mount {
	m := mount{VolumeSpec: cluster.VolumeSpec{Target: last.Target, Subpath: last.Subpath}, name: state.VolumeName(v), volume: v}
	if !last.Own {
		m.Volume = m.name
	}
	return m
}

// recallLosses compares the mounts of a new service with those of the deleted one of its name and
// project, which the volumes then forget.
func recallLosses(tx store.Tx, s cluster.Service) (losses []loss, err error) {
	for _, v := range state.VolumesLeftBy(tx, s.Tenant, s.Spec.Project, s.Name) {
		for _, last := range v.Remembered() {
			was := rememberedMount(v, last)
			if last.Service != s.Name || last.Project != s.Spec.Project || !was.hasData() {
				continue
			}
			if now, swapped := successorOf(was, allMounts(tx, s, s.Current.Spec, last.Number)); swapped {
				losses = append(losses, lossOf(s, last.Number, was, now))
			}
		}
		err = errors.Join(err, state.Volumes.Put(tx, withoutLastMounts(v, s.Name)))
	}
	return losses, err
}

// CheckRename refuses a new service that appears to be a renamed one without its data: it runs the
// program of a service that has left the project, and gets an empty volume at a path where the old
// service had data. If the old service is pruned, mounting no volume at that path is refused too.
// The check needs the whole manifest, so a plan calls it after the last [Put], with the mounts that
// its services still use. With force it returns notes instead.
func CheckRename(r store.Reader, s cluster.Service, inUse func(cluster.Volume, cluster.LastMount) bool, pruned []string, force bool) ([]string, error) {
	mounts, program := allMounts(r, s, s.Current.Spec, numbersOrFirst(s)[0]), programOf(s)
	if !slices.ContainsFunc(mounts, mount.startsEmpty) && len(pruned) == 0 {
		return nil, nil
	}
	var losses []loss
	for _, v := range state.VolumesLeftBy(r, s.Tenant, s.Spec.Project, "") {
		for _, last := range v.Remembered() {
			was := rememberedMount(v, last)
			if last.Project != s.Spec.Project || last.Program != program || !was.hasData() || inUse(v, last) {
				continue
			}
			now, swapped := successorOf(was, mounts)
			gets := "the new volume " + now.name
			switch {
			case swapped && now.startsEmpty() && now.Target == was.Target:
			case swapped && now.name == "" && slices.Contains(pruned, last.Service):
				gets = now.String()
			default:
				continue
			}
			l := lossOf(s, last.Number, was, now)
			l.refusal = fmt.Sprintf("it would get %s in place of %s, which has the data of service %s; "+
				"if you have renamed that service, keep its name or mount its volume; to start without that data, use --force", gets, was, last.Service)
			losses = append(losses, l)
		}
	}
	notes, err := judgeLosses(losses, Request{Force: force})
	return notes, cluster.Wrap(err, "service %q", s.Name)
}

// waitingVolumes returns the detached volumes that the instances with these numbers would get only
// because the names match.
func waitingVolumes(r store.Reader, s cluster.Service, numbers []int) (waiting []cluster.Volume) {
	if !slices.ContainsFunc(s.Current.Spec.Volumes, state.PerNumber) {
		return nil
	}
	for _, number := range numbers {
		for _, m := range mountsOf(r, s, s.Current.Spec, number) {
			if state.PerNumber(m.VolumeSpec) && m.volume.ID != "" && m.volume.Instance == "" {
				waiting = append(waiting, m.volume)
			}
		}
	}
	return waiting
}

// foreignVolumes finds per-instance volumes that a service would inherit from another project.
func foreignVolumes(r store.Reader, s cluster.Service, numbers []int) (losses []loss) {
	for _, v := range waitingVolumes(r, s, numbers) {
		if v.Service == "" || v.Service == s.ID || v.Project == s.Spec.Project {
			continue
		}
		owner := "without a project"
		if v.Project != "" {
			owner = "of project " + v.Project
		}
		volume := fmt.Sprintf("volume %s, which has the data of an earlier service %s", v.Name, owner)
		losses = append(losses, loss{
			cause:   cluster.CauseLeftVolume,
			refusal: "it would get " + volume + "; choose another name, delete the volume, or use --force to take it over",
			note:    s.Name + " takes over " + volume,
		})
	}
	return losses
}

// markVolumes records a service in the lasting volumes of one of its instances.
func markVolumes(tx store.Tx, service cluster.Service, instance string) (err error) {
	for _, v := range slices.Collect(state.Volumes.By(tx, state.ByInstance, instance)) {
		if !v.Ephemeral && (v.Service != service.ID || v.Project != service.Spec.Project) {
			v.Service, v.Project = service.ID, service.Spec.Project
			if v.Owner != "" && slices.Contains(state.VolumeNames(tx, v.Tenant, state.InstanceName(tx, instance), service.Current.Spec), v.Name) {
				v.Owner = v.Project // it was taken over with the service's name
			}
			err = errors.Join(err, state.Volumes.Put(tx, v))
		}
	}
	return err
}
