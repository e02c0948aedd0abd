package cluster

import (
	"fmt"
	"slices"
	"strings"
)

// HostMount shows a granted directory of the node in a container. It is not a volume: ciao never
// fills, copies, moves or deletes it.
type HostMount struct {
	Grant    string `json:"grant" doc:"name of one of the tenant's grants of a directory"`
	Subpath  string `json:"subpath,omitempty" doc:"the file or directory inside the grant; all of it by default"`
	Target   string `json:"target" doc:"absolute path in the container"`
	ReadOnly bool   `json:"read_only,omitempty" doc:"mount it read-only; it must be true unless the grant is writable"`
}

// Device gives a container a granted device of the node.
type Device struct {
	Grant    string `json:"grant" doc:"name of one of the tenant's grants of a device; a CDI device takes no other key"`
	Subpath  string `json:"subpath,omitempty" doc:"the device inside a granted directory of devices; all of them by default"`
	Target   string `json:"target,omitempty" doc:"its path in the container, below /dev; the same as on the node by default"`
	ReadOnly bool   `json:"read_only,omitempty" doc:"the container cannot open it for writing"`
}

// maxGrantUses bounds each of a workload's host mounts and devices.
const maxGrantUses = 32

// Grants returns the sorted names of the grants that the options use.
func (o Options) Grants() (names []string) {
	for _, m := range o.HostMounts {
		names = append(names, m.Grant)
	}
	for _, d := range o.Devices {
		names = append(names, d.Grant)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// UsesGrants reports whether the options have a host mount or a device.
func (o Options) UsesGrants() bool { return len(o.HostMounts)+len(o.Devices) > 0 }

// WritesHostMounts reports whether the options have a writable host mount.
func (o Options) WritesHostMounts() bool {
	return slices.ContainsFunc(o.HostMounts, func(m HostMount) bool { return !m.ReadOnly })
}

// GrantProblem says why the options cannot use the named grant of a resource as they do, or
// returns "".
func (o Options) GrantProblem(name string, r HostResource) string {
	for _, m := range o.HostMounts {
		switch {
		case m.Grant != name:
		case r.Directory == "":
			return fmt.Sprintf("grant %s is for the device %s; list it under devices", name, r.Device)
		case !m.ReadOnly && !r.Writable:
			return fmt.Sprintf("grant %s is read-only; set read_only for %s, or ask an operator for a writable grant", name, m.Target)
		}
	}
	for _, d := range o.Devices {
		switch {
		case d.Grant != name:
		case r.Device == "":
			return fmt.Sprintf("grant %s is for the directory %s; list it under host_mounts", name, r.Directory)
		case r.IsCDI() && d != Device{Grant: name}:
			return fmt.Sprintf("grant %s is for the CDI device %s, which defines its own paths; remove subpath, target and read_only", name, r.Device)
		}
	}
	return ""
}

func (s WorkloadSpec) validateGrants(problems *Problems) {
	problems.AddIf(len(s.HostMounts) > maxGrantUses, "host_mounts", "must be at most %d", maxGrantUses)
	for n, m := range s.HostMounts[:min(len(s.HostMounts), maxGrantUses)] {
		at, earlier := fmt.Sprintf("host_mounts[%d].", n), s
		earlier.HostMounts = s.HostMounts[:n]
		validateGrantUse(at, m.Grant, m.Subpath, problems)
		VolumePlace{Target: m.Target}.Check(at, KindContainer, problems)
		problem := earlier.MountProblem(m.Target, m.ReadOnly)
		problems.AddIf(problem != "", at+"target", "%s", problem)
	}
	problems.AddIf(len(s.Devices) > maxGrantUses, "devices", "must be at most %d", maxGrantUses)
	for n, d := range s.Devices[:min(len(s.Devices), maxGrantUses)] {
		at := fmt.Sprintf("devices[%d].", n)
		validateGrantUse(at, d.Grant, d.Subpath, problems)
		switch {
		case d.Target == "":
		case !validHostPath(d.Target) || !strings.HasPrefix(d.Target, "/dev/") || systemDevice.MatchString(d.Target):
			problems.Add(at+"target", "%.100q is not a free path below /dev; write it like /dev/ttyUSB0", d.Target)
		case slices.ContainsFunc(s.Devices[:n], func(other Device) bool { return other.Target == d.Target }):
			problems.Add(at+"target", "%.100q is the target of two devices; change one", d.Target)
		}
	}
}

func validateGrantUse(at, grant, subpath string, problems *Problems) {
	problems.AddIf(!ValidName(grant), at+"grant", "%.80q is not the name of a grant; `ciao list grants` shows them", grant)
	problems.AddIf(subpath != "" && !validSubpath(subpath), at+"subpath",
		"%.100q is not a path inside the grant; write it like films/new, without . or .. and without a / at either end", subpath)
}
