package service

import (
	"maps"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
)

// change is what an instance needs in order to run another revision, from the least to the most.
type change int

const (
	relabel change = iota // only its row changes, at once
	recheck               // only its row changes, but it must pass a trial with its new check
	restart               // a new generation with the same root
	replace               // a new instance
)

func (c change) effect() cluster.Effect {
	switch c {
	case restart:
		return cluster.EffectRestart
	case replace:
		return cluster.EffectReplace
	}
	return cluster.EffectNone
}

// changes has the least that an edit of each key of a workload needs; changeOfKey knows when it is
// more.
var changes = map[string]change{
	"description":            relabel,
	"drain":                  relabel,
	"ports":                  relabel,
	"pull":                   relabel,
	"restart":                relabel,
	"stop_grace":             relabel,
	"requirements.placement": relabel,
	"snapshot":               relabel,
	"backup":                 relabel,
	"security_groups":        relabel,

	"requirements.architecture": relabel, // changesTo replaces the instances on other nodes

	"health": recheck,

	"on_exit":                 restart,
	"volumes":                 restart,
	"requirements.disk_mib":   restart,
	"requirements.limits":     restart,
	"requirements.memory_mib": restart,
	"requirements.pids":       restart,
	"requirements.vcpus":      restart,

	"capabilities":          replace,
	"cloud_init":            replace,
	"command":               replace,
	"devices":               replace,
	"directory":             replace,
	"dns":                   replace,
	"dns_search":            replace,
	"docker_dns":            replace,
	"entrypoint":            replace,
	"environment":           replace,
	"files":                 replace,
	"firmware":              replace,
	"groups":                replace,
	"host_mounts":           replace,
	"hostname":              replace,
	"hosts":                 replace,
	"image":                 replace,
	"init":                  replace,
	"ipv4_only":             replace,
	"kind":                  replace,
	"new_privileges":        replace,
	"one_off":               replace,
	"privileged":            replace,
	"read_only":             replace,
	"secret_targets":        replace,
	"secrets":               replace,
	"shm_mib":               replace,
	"ssh_keys":              replace,
	"stdin_open":            replace,
	"stop_signal":           replace,
	"sysctls":               replace,
	"tmpfs":                 replace,
	"tty":                   replace,
	"ulimits":               replace,
	"unset_environment":     replace,
	"user":                  replace,
	"requirements.hostname": replace,
	"requirements.labels":   replace,
	"requirements.node":     replace,
	"requirements.spread":   replace,
	"requirements.together": replace,
}

func changeOfKey(key string, from, to cluster.WorkloadSpec) change {
	switch {
	case key == "health" && (from.Health.RunsCommand() || to.Health.RunsCommand()):
		return restart // the node gets the command with the start
	case key == "restart" && to.Restart == cluster.RestartAnyNode:
		return restart // only a start proves that its node can be fenced
	case key == "files" && to.Kind == cluster.KindContainer && slices.EqualFunc(from.Files, to.Files, sameTarget):
		return restart // they are mounts, which the node writes before each start
	case key == "volumes" && !slices.Equal(ephemeral(from), ephemeral(to)):
		return replace
	case key == "volumes" && onlyResized(from, to):
		return relabel
	case key == "requirements.disk_mib" && hasRootDisk(to) && to.Requirements.DiskMiB < from.Requirements.DiskMiB:
		return replace // a disk cannot shrink
	}
	if c, sorted := changes[key]; sorted {
		return c
	}
	return replace
}

func sameTarget(a, b cluster.File) bool { return a.Target == b.Target }

// changeOfCopies decides how to update an instance whose ephemeral volumes were filled from images
// with these digests. If only a container's read-only volumes are outdated, a restart is enough.
func changeOfCopies(to cluster.Recipe, digests map[string]string) change {
	switch {
	case !state.CopiesOtherContent(to, digests):
		return relabel
	case to.Spec.Kind == cluster.KindContainer && !copiesOtherScratch(to, digests):
		return restart
	}
	return replace
}

// editsMounts reports whether a recipe has other files or copies than an instance has mounted.
func editsMounts(files []cluster.File, digests map[string]string, to cluster.Recipe) bool {
	return !slices.Equal(files, to.Spec.Files) || state.CopiesOtherContent(to, digests)
}

func ephemeral(spec cluster.WorkloadSpec) []cluster.VolumeSpec {
	return slices.DeleteFunc(slices.Clone(spec.Volumes), func(v cluster.VolumeSpec) bool { return !v.Ephemeral })
}

// hasLastingVolumes reports whether instances have volumes of their own that outlive them.
func hasLastingVolumes(spec cluster.WorkloadSpec) bool {
	return slices.ContainsFunc(spec.Volumes, func(v cluster.VolumeSpec) bool { return !v.Ephemeral && !v.Shared })
}

// compare returns the keys in which two recipes differ, and what going from one to the other needs.
func compare(from, to cluster.Recipe) (keys []string, needed change) {
	for _, key := range state.Differences(from.Spec, to.Spec) {
		if key != "requirements" {
			keys = append(keys, key)
			continue
		}
		for _, inner := range state.Differences(from.Spec.Requirements, to.Spec.Requirements) {
			keys = append(keys, key+"."+inner)
		}
	}
	if !sameImage(from.Image, to.Image) && !slices.Contains(keys, "image") {
		keys = append(keys, "image")
	}
	for _, key := range keys {
		needed = max(needed, changeOfKey(key, from.Spec, to.Spec))
	}
	if copies := changeOfCopies(to, state.VolumeDigests(from)); copies != relabel {
		keys, needed = withKey(keys, "volumes"), max(needed, copies)
	}
	return keys, needed
}

// sameImage is false for the same content if it was uploaded again for another architecture.
func sameImage(from, to *cluster.ImageContent) bool {
	if from == nil || to == nil {
		return from == to
	}
	return from.Digest == to.Digest && to.Architecture.Allows(from.Architecture)
}

// lags reports whether an instance needs a new root for a revision, even if that has its workload.
func (m *member) lags(to *cluster.Revision) bool {
	return m.Member.Pulls < to.Pulls || m.Member.Recreates < to.Recreates || m.hasOtherImage(to) ||
		changeOfCopies(to.Recipe, m.Member.VolumeImages) == replace
}

// changesTo returns a function that says what an instance needs in order to run a revision. It
// compares the recipe of each other revision once.
func changesTo(to *cluster.Revision) func(*member) change {
	known := map[uint64]change{to.Number: relabel}
	return func(i *member) change {
		needed, ok := known[i.Revision]
		if !ok {
			_, needed = compare(cluster.Recipe{Spec: i.Spec, Image: i.Image}, to.Recipe)
			known[i.Revision] = needed
		}
		switch {
		case i.onOtherArchitecture(to.Recipe):
			return replace
		case needed == replace, i.lags(to):
			if i.takesNewRoot(to.Recipe) {
				return restart
			}
			return replace
		case i.Member.Restarts < to.Restarts, !maps.Equal(i.Member.Secrets, to.Secrets), state.CopiesOtherContent(to.Recipe, i.Member.VolumeImages):
			return max(needed, restart)
		}
		return needed
	}
}
