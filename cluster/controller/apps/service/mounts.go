package service

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// This file has the rule for edits of mounts: a path that shows data keeps showing that data,
// unless the request has Force. docs/use/mounts.md states it for users.

// mount is an entry of a workload, as one instance gets it.
type mount struct {
	cluster.VolumeSpec
	name   string         // of its volume; empty if that is ephemeral
	volume cluster.Volume // zero if it does not exist yet
	grant  string         // of a host mount, which has no volume
}

// mountsOf resolves the volumes of a workload for one number of a service.
func mountsOf(r store.Reader, s cluster.Service, spec cluster.WorkloadSpec, number int) (mounts []mount) {
	for k, own := range state.VolumeNames(r, s.Tenant, state.MemberName(s, number), spec) {
		m := mount{VolumeSpec: spec.Volumes[k], name: cmp.Or(own, spec.Volumes[k].Volume)}
		if v, exists := state.PeekVolume(r, s.Tenant, m.name); exists {
			m.volume, m.name = v, state.VolumeName(v)
		}
		mounts = append(mounts, m)
	}
	return mounts
}

// temporaryMounts returns a workload's tmpfs mounts and files as ephemeral entries.
func temporaryMounts(spec cluster.WorkloadSpec) (tmpfs, files []mount) {
	for _, t := range spec.Tmpfs {
		tmpfs = append(tmpfs, mount{VolumeSpec: cluster.VolumeSpec{Target: t.Target, Ephemeral: true}})
	}
	for _, f := range spec.Files {
		files = append(files, mount{VolumeSpec: cluster.VolumeSpec{Target: f.Target, Ephemeral: true}})
	}
	return tmpfs, files
}

func allMounts(r store.Reader, s cluster.Service, spec cluster.WorkloadSpec, number int) []mount {
	tmpfs, files := temporaryMounts(spec)
	return slices.Concat(mountsOf(r, s, spec, number), tmpfs, files, hostMounts(spec))
}

func (m mount) hasData() bool { return m.volume.Made && m.volume.State != cluster.VolumeDeleting }

// startsEmpty reports whether m is a lasting volume that has no data and is not a copy of another.
func (m mount) startsEmpty() bool {
	return m.name != "" && !m.hasData() && m.volume.Source == "" && m.CopyOf == ""
}

// takesCopy reports whether m is certain to be filled with the files that it covers.
func (m mount) takesCopy() bool {
	v := m.volume
	v.Content = cluster.ContentFiles
	return m.startsEmpty() && m.Image == "" && state.Mount{Volume: v, Place: m.Place(0)}.TakesCopy()
}

func (m mount) sameData(other mount) bool {
	return m.name == other.name && path.Clean(m.Subpath) == path.Clean(other.Subpath)
}

func (m mount) String() string {
	switch {
	case m.Target == "" && m.name == "":
		return "no volume"
	case m.grant != "":
		return "the host mount " + path.Join(m.grant, m.Subpath)
	case m.Ephemeral && m.ReadOnly && m.Image != "":
		return "a read-only copy"
	case m.Ephemeral:
		return "a temporary mount"
	case state.PerNumber(m.VolumeSpec) && m.volume.ID == "":
		return path.Join("an anonymous volume", m.Subpath)
	}
	return path.Join(m.name, m.Subpath)
}

// shownAt returns the innermost mount at or above a path, with the subpath that appears at that
// path. It is zero if there is none.
func shownAt(mounts []mount, name string) (shown mount) {
	for _, m := range mounts {
		if rest, inside := below(name, m.Target); inside && len(m.Target) > len(shown.Target) {
			shown = m
			shown.Subpath = path.Join(m.Subpath, rest)
		}
	}
	return shown
}

// below reports whether a path is at or below a directory, and returns the relative path.
func below(name, directory string) (rest string, inside bool) {
	rest, inside = strings.CutPrefix(path.Clean(name)+"/", path.Clean(directory)+"/")
	return strings.TrimSuffix(rest, "/"), inside && directory != ""
}

// lossOf returns the loss for replacing an instance's mount was with now.
func lossOf(s cluster.Service, number int, was, now mount) loss {
	l := loss{cause: cluster.CauseVolume, volume: was.name}
	if state.PerNumber(was.VolumeSpec) {
		l.cause = cluster.CauseOwnVolume
	}
	gets, at := now.String(), ""
	if was.Target != "" {
		at = " at " + was.Target
	}
	if state.PerNumber(was.VolumeSpec) && state.PerNumber(now.VolumeSpec) && now.name != "" && now.volume.ID == "" {
		gets = "the new volume " + now.name // the user may create it as a copy
	} else if at != "" {
		gets += at + ","
	}
	l.refusal = fmt.Sprintf("%s would get %s in place of %s, which has its data; undo the edit, or use --force, which keeps that volume",
		state.MemberName(s, number), gets, was)
	l.note = fmt.Sprintf("%s does not get volume %s%s, where it was mounted; the volume keeps its data", s.Name, was, at)
	return l
}

// successorOf returns the mount that replaces was, and whether it shows different data.
func successorOf(was mount, mounts []mount) (now mount, swapped bool) {
	if was.Target != "" {
		if now = shownAt(mounts, was.Target); now.sameData(was) {
			return now, false
		}
	} else if slices.ContainsFunc(mounts, was.sameData) { // a VM's disk
		return was, false
	}
	own := state.PerNumber(was.VolumeSpec)
	for _, m := range mounts {
		if own && m.volume.Source == was.volume.ID {
			return m, false
		}
	}
	for _, m := range mounts {
		if now.name == "" && now.grant == "" && m.startsEmpty() && (was.Target == "" || own && state.PerNumber(m.VolumeSpec) && m.volume.ID == "") {
			return m, true
		}
	}
	return now, true
}

// mountLosses applies the rule to a request that makes old into s. It compares the mounts of s with
// those that each instance runs, which may be older than those of old.
func mountLosses(r store.Reader, old, s cluster.Service) (losses []loss) {
	roster := newRoster(s, membersOf(r, s))
	members, revised := roster.members, s.Current.Number != old.Current.Number
	for _, m := range members {
		// A volume may have been used since a waiting update was accepted.
		waits := m.Revision != s.Current.Number && !s.Rollout.Force && !s.Rollout.Back
		if (revised || waits) && m.Kind == cluster.KindContainer && m.data() != "" && m.needs != replace {
			losses = append(losses, hiddenImageVolumes(r, s, m, revised)...)
		}
	}
	if !revised {
		return losses
	}
	losses = append(losses, hostMountLosses(r, old, s.Current.Spec)...)
	for _, number := range numbersOrFirst(old) {
		from := old.Current.Spec
		if !roster.vacant(number) {
			from = roster.byNumber[number].Spec
		}
		before, after := allMounts(r, s, from, number), allMounts(r, s, s.Current.Spec, number)
		if !roster.vacant(number) && roster.byNumber[number].Bound {
			losses = append(losses, coveredHostFiles(r, s, before, after)...)
		}
		for _, was := range before {
			if !was.hasData() {
				continue
			}
			if now, swapped := successorOf(was, after); swapped {
				losses = append(losses, lossOf(s, number, was, now))
			} else if len(members) > 0 {
				losses = append(losses, coveredFiles(s, number, was, now, before, after)...)
			}
		}
	}
	return losses
}

// numbersOrFirst judges a service without instances by its first number.
func numbersOrFirst(s cluster.Service) []int {
	if len(s.Numbers) == 0 {
		return []int{1}
	}
	return s.Numbers
}

// coveredFiles finds the new mounts inside a volume that get no copy of the files that they cover.
func coveredFiles(s cluster.Service, number int, was, now mount, before, after []mount) (losses []loss) {
	for _, inner := range after {
		rest, inside := below(inner.Target, was.Target)
		if !inside || slices.ContainsFunc(before, func(m mount) bool { return m.Target == inner.Target }) {
			continue
		}
		part := was
		part.Target, part.Subpath = inner.Target, path.Join(was.Subpath, rest)
		copied := !was.Shared && !now.Shared && inner.takesCopy() // nodes copy nothing from a shared volume
		if !copied && !inner.sameData(part) {
			l := lossOf(s, number, part, inner)
			l.ifAt = inner.Target
			losses = append(losses, l)
		}
	}
	return losses
}

// hiddenImageVolumes finds the new mounts that could hide the VOLUME data of an instance. Only its
// node knows the VOLUME's path, so any existing path may be that one. Unless the revision is new,
// only used volumes count.
func hiddenImageVolumes(r store.Reader, s cluster.Service, m *member, revised bool) (losses []loss) {
	before := slices.DeleteFunc(allMounts(r, s, m.Spec, m.Number), mount.takesCopy) // those have no copy yet
	tmpfs, _ := temporaryMounts(s.Current.Spec)
	for _, now := range slices.Concat(mountsOf(r, s, s.Current.Spec, m.Number), tmpfs, hostMounts(s.Current.Spec)) {
		had := slices.ContainsFunc(before, func(was mount) bool { return was.Target == now.Target && (was.grant != "" || was.sameData(now)) })
		if !had && !now.takesCopy() && (revised || now.hasData()) {
			remedy := "first add only a new, unshared volume at the VOLUME's path"
			if now.hasData() {
				remedy = "volume " + now.name + " has been used, so " + remedy
			}
			note := fmt.Sprintf("the new mount at %s may hide VOLUME data of %s", now.Target, s.Name)
			losses = append(losses, loss{cause: cluster.CauseHiddenData, ifAt: now.Target, note: note, refusal: fmt.Sprintf(
				"%s has data in a VOLUME of its image, and the new mount at %s may hide it without a copy; %s; "+
					"if that path is elsewhere, use --force", m.Name, now.Target, remedy)})
		}
	}
	return losses
}

// droppedVolumes returns the names of the volumes that may hold data and that the service would no
// longer mount with the workload to. It is the rule for rollbacks, which may return a volume to its
// earlier target.
func droppedVolumes(r store.Reader, s cluster.Service, to cluster.WorkloadSpec) (names []string) {
	if slices.Equal(s.Current.Spec.Volumes, to.Volumes) {
		return nil
	}
	for _, number := range numbersOrFirst(s) {
		after := mountsOf(r, s, to, number)
		for _, was := range mountsOf(r, s, s.Current.Spec, number) {
			if (was.volume.Made || was.volume.Instance != "") && !slices.ContainsFunc(after, func(m mount) bool { return m.name == was.name }) {
				names = append(names, was.name)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
