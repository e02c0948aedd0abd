package subject

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// likelyArchitecture returns the architecture on which restored data can most probably be used.
// The data ties its instances to its node before that node has tried their images.
func likelyArchitecture(volumes []cluster.Volume, instances []cluster.Instance) (likely cluster.Architecture) {
	for _, i := range instances {
		likely = cmp.Or(likely, i.Architecture)
	}
	for _, v := range volumes {
		likely = cmp.Or(likely, v.Architecture)
	}
	return likely.OrDefault()
}

// architectureOf returns the architecture of a part, as in cluster.Volume, if it is known. The
// part may have a target in place of its original.
func (c Copy) architectureOf(p cluster.Part) (a cluster.Architecture) {
	if at := slices.IndexFunc(c.Parts, func(own cluster.Part) bool { return own.ID == p.ID }); at >= 0 && p.ID != "" {
		p = c.Parts[at]
	}
	if i := c.Subject.Instance; i != nil && i.Image != nil && p.Role == cluster.PartRootDisk {
		a = state.RecipeArchitecture(cluster.Recipe{Spec: i.Spec, Image: i.Image})
	}
	for _, v := range c.Subject.Volumes {
		if p.Role == cluster.PartVolume && v.ID == p.Volume {
			a = v.Architecture
		}
	}
	if !slices.Contains(cluster.Architectures(), a) { // a backup may say anything
		return ""
	}
	return a
}

// checkBoots refuses to replace the disk that a VM boots from with one of another architecture.
func (c Copy) checkBoots(r store.Reader, i cluster.Instance, parts []cluster.Part) error {
	boot := ""
	if mounts := state.MountsOf(r, i.ID); i.Spec.BootsFromVolume() && len(mounts) > 0 {
		boot = mounts[0].Volume.ID
	}
	for _, p := range parts {
		if p.Role != cluster.PartRootDisk && (boot == "" || p.Volume != boot) {
			continue
		}
		disk := cmp.Or(c.architectureOf(p), i.Spec.Requirements.Architecture).OrDefault()
		if own := state.ArchitectureOf(r, i); !own.Allows(disk) {
			return fmt.Errorf("%w: the disk in %s is for %s, and instance %s is %s; create a new instance or volume with --from", cluster.ErrInvalid, c.Title, disk, i.Name, own)
		}
	}
	return nil
}

// checkArchitecture refuses a new instance that could not run on the node that has the copy.
func (b *builder) checkArchitecture() error {
	needed, node := state.RecipeArchitecture(cluster.Recipe{Spec: b.spec, Image: b.image}), state.NodeArchitecture(b.tx, b.Node)
	if node == "" || needed.Allows(node) || !slices.ContainsFunc(b.restore.Parts, b.local) {
		return nil
	}
	return state.Conflictf("the instance in %s needs an %s node, but its data is on an %s node; use a backup, or ask an operator to run `ciao move --snapshot`", b.Title, needed, node)
}
