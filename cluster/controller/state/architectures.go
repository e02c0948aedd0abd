package state

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// NodeArchitecture returns a node's architecture; empty if it has not reported yet. It costs a
// transaction no operation.
func NodeArchitecture(r store.Reader, id string) cluster.Architecture {
	if n := peekNode(r, id); len(n.Kinds) > 0 {
		return n.Architecture.OrDefault()
	}
	return ""
}

// Architectures returns those of the compute nodes that accept selects, the most common first. It
// includes nodes that are only unavailable for now.
func Architectures(r store.Reader, accept func(cluster.Node) bool) []cluster.Architecture {
	counts := map[cluster.Architecture]int{}
	for n := range Nodes.All(r) {
		if computes(n) && accept(n) {
			counts[n.Architecture.OrDefault()]++
		}
	}
	return sorting.Sorted(maps.Keys(counts), func(a, b cluster.Architecture) int { return cmp.Or(counts[b]-counts[a], cmp.Compare(a, b)) })
}

func computes(n cluster.Node) bool {
	return len(n.Kinds) > 0 && slices.Contains(n.Roles, cluster.Compute) && !n.Lost()
}

// Meets reports whether a node has the kind, name and labels that a workload requires.
func Meets(n cluster.Node, spec cluster.WorkloadSpec) bool {
	return slices.Contains(n.Kinds, spec.Kind) && IsRequired(n, spec.Requirements) && cluster.Labelled(n.Labels, spec.Requirements.Labels)
}

// IsRequired reports whether a node has the required id and host name, if there are any.
func IsRequired(n cluster.Node, needs cluster.Requirements) bool {
	return (needs.Node == "" || needs.Node == n.ID) && (needs.Hostname == "" || cluster.IsHost(needs.Hostname, n.Hostname))
}

// ArchitectureOf returns the only architecture that can run an instance; empty if any may.
func ArchitectureOf(r store.Reader, i cluster.Instance) cluster.Architecture {
	if needed := neededArchitecture(i.Spec, i.Image, bootArchitecture(r, i)); needed != "" || len(i.Refusals) == 0 {
		return needed
	}
	if left := slices.DeleteFunc(cluster.Architectures(), refusedOn(i)); len(left) == 1 {
		return left[0]
	}
	return ""
}

// RecipeArchitecture is [ArchitectureOf] for a recipe. It ignores the volume that a VM boots from.
func RecipeArchitecture(recipe cluster.Recipe) cluster.Architecture {
	return neededArchitecture(recipe.Spec, recipe.Image, cluster.AnyArchitecture)
}

// neededArchitecture combines a workload's requirement with the architecture of its uploaded image,
// or of the disk that it boots from.
func neededArchitecture(spec cluster.WorkloadSpec, image *cluster.ImageContent, disk cluster.Architecture) cluster.Architecture {
	content := cluster.AnyArchitecture
	if image != nil {
		content = image.Architecture
	} else if spec.BootsFromVolume() {
		content = disk
	}
	if content == cluster.AnyArchitecture {
		return spec.Requirements.Architecture
	}
	return cmp.Or(content, spec.Requirements.Architecture).OrDefault()
}

// bootArchitecture returns the architecture of the volume that a VM boots from, if it is known.
func bootArchitecture(r store.Reader, i cluster.Instance) cluster.Architecture {
	if !i.Spec.BootsFromVolume() || len(i.Spec.Volumes) == 0 {
		return ""
	}
	if mounts := MountsOf(r, i.ID); len(mounts) > 0 {
		return mounts[0].Volume.Architecture
	}
	first := i.Spec.Volumes[0] // the instance has yet to be created
	if first.Image != "" {
		image, _ := findVolumeImage(r, i.Tenant, first.Image)
		return image.Architecture
	}
	v, _ := PeekVolume(r, i.Tenant, cmp.Or(first.Volume, first.CopyOf))
	return v.Architecture
}

// refusedOn reports whether a node has found that an instance's image lacks an architecture.
func refusedOn(i cluster.Instance) func(cluster.Architecture) bool {
	return func(a cluster.Architecture) bool {
		return slices.ContainsFunc(i.Refusals, func(refusal cluster.Refusal) bool { return refusal.Architecture == a })
	}
}

// MayTryOtherArchitecture reports whether an instance whose image does not exist for its node could
// go to a node of an architecture that it has not tried.
func MayTryOtherArchitecture(r store.Reader, i cluster.Instance) bool {
	if ArchitectureOf(r, i) != "" || BoundVolume(r, i.ID) != "" ||
		slices.ContainsFunc(companionsOf(r, i), func(other cluster.Instance) bool { return other.ID != i.ID && other.Node != "" }) {
		return false
	}
	own := NodeArchitecture(r, i.Node)
	return len(Architectures(r, func(n cluster.Node) bool { return !own.Allows(n.Architecture) && couldHost(r, n, i) })) > 0
}

// companionsOf returns the instances that must share a node with one, which may be among them.
func companionsOf(r store.Reader, i cluster.Instance) []cluster.Instance {
	if g := sharingGroupOf(r, i); g != nil {
		return g.instances
	}
	return moversWith(r, i)
}

// couldHost reports whether a node meets an instance's lasting needs, other than its architecture.
func couldHost(r store.Reader, n cluster.Node, i cluster.Instance) bool {
	return computes(n) && Meets(n, i.Spec) && LackingGrant(r, i.Tenant, i.Spec.Grants(), n.ID) == ""
}

// PreferredArchitecture returns the architecture on which an instance or its volumes were last
// used, if such a node suits it now. With firm, the instance waits for room there: its data may not
// be portable, and its group could not leave a node that refuses an image.
func PreferredArchitecture(r store.Reader, overcommit cluster.Overcommit, i cluster.Instance) (last cluster.Architecture, firm bool) {
	if i.Kind == cluster.KindVM || i.IsCNCI() {
		return "", false
	}
	for v := range Volumes.By(r, ByInstance, i.ID) {
		if v.Made && !v.Ephemeral {
			last, firm = cmp.Or(last, v.Architecture), true
		}
	}
	if last = cmp.Or(i.Architecture, last); last == "" && !firm && !i.Displaced && !i.Bound {
		return "", false
	}
	obstacle := placementObstacles(r, overcommit, []cluster.Instance{i})
	own, firm := i.Node, firm || Grouped(r, i) // a loop that used i would move it to the heap
	for n := range Nodes.All(r) {
		if n.ID != own && last.OrDefault().Allows(n.Architecture) && !n.Impaired && !n.SetAside() && obstacle(n) == "" {
			return last.OrDefault(), firm
		}
	}
	return "", false
}

// Unproven returns a function that reports whether one of the instances has a registry's image
// that none of its tenant's instances has run on a node's architecture.
func Unproven(r store.Reader, instances []cluster.Instance) func(cluster.Node) bool {
	answers := map[cluster.Architecture]bool{}
	return func(n cluster.Node) bool {
		a := n.Architecture.OrDefault()
		if _, known := answers[a]; !known {
			answers[a] = slices.ContainsFunc(instances, func(i cluster.Instance) bool {
				return i.Bound && i.MayPull() && !NodeArchitecture(r, i.Node).Allows(a) && !runsOn(r, i.Tenant, i.Spec.Image, a)
			})
		}
		return answers[a]
	}
}

func runsOn(r store.Reader, tenant, image string, a cluster.Architecture) bool {
	for i := range Instances.By(r, ByTenant, tenant) {
		if i.State == cluster.Active && i.MayPull() && i.Spec.Image == image && NodeArchitecture(r, i.Node) == a {
			return true
		}
	}
	return false
}

// onlyProven adds an obstacle for the nodes that are [Unproven] for the instances.
func onlyProven(r store.Reader, instances []cluster.Instance, remedy string, obstacle func(cluster.Node) string) func(cluster.Node) string {
	unproven := Unproven(r, instances)
	return func(n cluster.Node) string {
		if why := obstacle(n); why != "" || !unproven(n) {
			return why
		}
		return "of an architecture that its image may not exist for" + remedy
	}
}

// architecture is [ArchitectureOf] for the instances of a template.
func (t Template) architecture(r store.Reader) cluster.Architecture {
	i := t.Instance
	if len(t.volumes) > 0 && t.volumes[0].Place.Number == 0 {
		return neededArchitecture(i.Spec, i.Image, t.volumes[0].Architecture)
	}
	for _, one := range t.attached {
		if v, found := PeekVolume(r, i.Tenant, one.Volume); found && one.Place.Number == 0 {
			return neededArchitecture(i.Spec, i.Image, v.Architecture)
		}
	}
	return neededArchitecture(i.Spec, i.Image, bootArchitecture(r, i))
}

// checkArchitecture refuses instances that only their architecture keeps off all nodes.
func (t Template) checkArchitecture(r store.Reader) error {
	i, needed := t.Instance, t.architecture(r)
	if needed == "" {
		return nil
	}
	need := fmt.Sprintf("image %s is for %s", i.Spec.Image, needed)
	if i.Spec.BootsFromVolume() {
		need = fmt.Sprintf("the volume that it boots from is for %s", needed)
	}
	required := i.Spec.Requirements.Architecture
	if !required.Allows(needed) {
		return fmt.Errorf("%w: %s, but requirements.architecture is %s; remove that key, or use an image for %[3]s", cluster.ErrInvalid, need, required)
	}
	home := t.localVolume(r)
	var other cluster.Architecture
	for n := range Nodes.All(r) {
		if home.Node != "" && home.Node != n.ID || !couldHost(r, n, i) {
			continue
		}
		if other = n.Architecture.OrDefault(); other == needed {
			return nil
		}
	}
	remedy := fmt.Sprintf("use an image for %s (in a Compose file, set platform: linux/%[1]s)", other)
	if required != "" {
		need, remedy = fmt.Sprintf("it requires %s", needed), "change requirements.architecture (in a Compose file, platform)"
	} else if t.Instance.Spec.Requirements.Architecture = other; t.architecture(r) == other {
		need, remedy = "its image or boot volume has no recorded architecture, and counts as amd64", fmt.Sprintf("set requirements.architecture if it is for %s", other)
	} else if i.Kind != cluster.KindContainer {
		remedy = fmt.Sprintf("use an image for %s", other)
	}
	switch {
	case other == "": // placement says what else is missing
		return nil
	case home.Node != "":
		return Conflictf("%s, but volume %s is on an %s node; %s, or ask an operator to move the volume with `ciao move --volume`", need, VolumeName(home), other, remedy)
	}
	return Conflictf("%s, but the nodes that could run it are %s; %s, or ask an operator for an %s node", need, other, remedy, needed)
}

// localVolume returns an existing volume that ties the instances to its node, or the zero volume.
func (t Template) localVolume(r store.Reader) cluster.Volume {
	for _, one := range t.attached {
		if v, _ := PeekVolume(r, t.Instance.Tenant, one.Volume); v.Stays() && v.Node != "" {
			return v
		}
	}
	return cluster.Volume{}
}
