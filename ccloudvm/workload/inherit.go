package workload

import (
	"cmp"
	"maps"
	"slices"

	"github.com/ciaocloud/ciao/ccloudvm"
)

// inherit is the spec of a child whose parent (already complete) is given: what the child says
// wins.
func inherit(parent, child ccloudvm.Spec) ccloudvm.Spec {
	merged := ccloudvm.Spec{
		BaseImage:       child.BaseImage,
		BaseImageURL:    child.BaseImageURL,
		BaseImageDigest: child.BaseImageDigest,
		BaseImageName:   cmp.Or(child.BaseImageName, parent.BaseImageName),
		Workload:        cmp.Or(child.Workload, parent.Workload),
		Inherits:        child.Inherits,
		NeedsNestedVM:   child.NeedsNestedVM || parent.NeedsNestedVM,
		BIOS:            cmp.Or(child.BIOS, parent.BIOS),
		Packages:        union(parent.Packages, child.Packages),
		Images:          union(parent.Images, child.Images),
		Programs:        union(parent.Programs, child.Programs),
		PerInstance:     slices.Concat(parent.PerInstance, child.PerInstance),
		PerBoot:         slices.Concat(parent.PerBoot, child.PerBoot),
		PerFork:         slices.Concat(parent.PerFork, child.PerFork),
		CacheIgnore:     union(parent.CacheIgnore, child.CacheIgnore),
		VM:              inheritVM(parent.VM, child.VM),
	}
	if parent.Tools != nil || child.Tools != nil {
		merged.Tools = ccloudvm.Tools{}
		maps.Copy(merged.Tools, parent.Tools)
		maps.Copy(merged.Tools, child.Tools)
	}
	// one image: its name, address and digest belong together
	if child.BaseImage == "" && child.BaseImageURL == "" {
		merged.BaseImage, merged.BaseImageURL = parent.BaseImage, parent.BaseImageURL
		merged.BaseImageDigest = cmp.Or(child.BaseImageDigest, parent.BaseImageDigest)
	}
	return merged
}

func inheritVM(parent, child ccloudvm.VM) ccloudvm.VM {
	return ccloudvm.VM{
		Arch:      cmp.Or(child.Arch, parent.Arch),
		MemMiB:    cmp.Or(child.MemMiB, parent.MemMiB),
		CPUs:      cmp.Or(child.CPUs, parent.CPUs),
		DiskGiB:   cmp.Or(child.DiskGiB, parent.DiskGiB),
		QEMUPort:  cmp.Or(child.QEMUPort, parent.QEMUPort),
		HostIP:    cmp.Or(child.HostIP, parent.HostIP),
		AutoPorts: cmp.Or(child.AutoPorts, parent.AutoPorts),
		Ports:     MergePorts(parent.Ports, child.Ports),
		Mounts:    MergeMounts(parent.Mounts, child.Mounts),
		Drives:    MergeDrives(parent.Drives, child.Drives),
		Networks:  union(parent.Networks, child.Networks),
		Egress:    child.Egress.Or(parent.Egress),
	}
}

// MergePorts merges forwards by guest port and protocol: entries of over replace those of base with
// the same key, and the others follow. Several host ports may be forwarded to one guest port.
func MergePorts(base, over []ccloudvm.Port) []ccloudvm.Port {
	return keyed(base, over, func(p ccloudvm.Port) ccloudvm.Port { return ccloudvm.Port{Guest: p.Guest, Protocol: p.Protocol} })
}

// MergeMounts merges mounts by tag.
func MergeMounts(base, over []ccloudvm.Mount) []ccloudvm.Mount {
	return keyed(base, over, func(m ccloudvm.Mount) string { return m.Tag })
}

// MergeDrives merges drives by path.
func MergeDrives(base, over []ccloudvm.Drive) []ccloudvm.Drive {
	return keyed(base, over, func(d ccloudvm.Drive) string { return d.Path })
}

func keyed[T any, K comparable](base, over []T, key func(T) K) []T {
	var merged []T
	placed := map[K]bool{}
	place := func(k K) {
		for _, item := range over {
			if key(item) == k && !placed[k] {
				merged = append(merged, item)
			}
		}
		placed[k] = true
	}
	for _, item := range base {
		k := key(item)
		if slices.ContainsFunc(over, func(o T) bool { return key(o) == k }) {
			place(k)
			continue
		}
		merged = append(merged, item)
	}
	for _, item := range over {
		place(key(item))
	}
	return merged
}

// union is base followed by what is only in more.
func union(base, more []string) []string {
	merged := slices.Clone(base)
	for _, item := range more {
		if !slices.Contains(merged, item) {
			merged = append(merged, item)
		}
	}
	return merged
}

// complete fills in the defaults.
func complete(s ccloudvm.Spec) ccloudvm.Spec {
	s.VM.MemMiB = cmp.Or(s.VM.MemMiB, ccloudvm.DefaultMemMiB)
	s.VM.CPUs = cmp.Or(s.VM.CPUs, ccloudvm.DefaultCPUs)
	s.VM.DiskGiB = cmp.Or(s.VM.DiskGiB, ccloudvm.DefaultDiskGiB)
	s.VM.AutoPorts = cmp.Or(s.VM.AutoPorts, new(true))
	s.VM.Ports = MergePorts([]ccloudvm.Port{{Host: ccloudvm.DefaultSSHHostPort, Guest: ccloudvm.SSHPort}}, s.VM.Ports)
	if s.BaseImage == "" && s.BaseImageURL == "" {
		s.BaseImage = DefaultBaseImage
	}
	s.BaseImageName = cmp.Or(s.BaseImageName, s.BaseImage)
	return s
}

// DefaultWorkload is the one that a plain cloud-config changes.
const DefaultWorkload = "debian-12"

// DefaultBaseImage is the image of a workload whose chain names none.
const DefaultBaseImage = "debian-12"
