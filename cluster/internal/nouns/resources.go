package nouns

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// Instances are the copies of workloads.
var Instances = Noun[api.Instance]{
	Plural:  "instances",
	Name:    func(i api.Instance) string { return i.Name },
	Tenant:  func(i api.Instance) string { return i.Tenant },
	Columns: "name, state, kind, workload, addresses, age, id, reason",
	Details: "id, name, tenant, workload, kind, state, ready, health, desired, reason, restarts, exit code, node, move, placement, refused by, addresses, " +
		"external ips, mac, subnet, replaces, ssh, ports, security groups, host mounts, devices, labels, variables, vcpus, memory, disk, disk used, resize, generation, created, age, changed",
	Optional: "move, security groups, host mounts, devices, variables, disk used",
	Values: map[string]func(api.Instance) string{
		"placement":   func(i api.Instance) string { return i.Explanation },
		"reason":      func(i api.Instance) string { return orMoving(reasonOr(InstanceReason(i), i.Attention), i.Move) },
		"refused by":  func(i api.Instance) string { return Refusals(i.Refusals) },
		"ssh":         func(i api.Instance) string { return SSHCommand(i.SSH) },
		"ports":       func(i api.Instance) string { return PublishedPorts(i.Ports) },
		"memory":      func(i api.Instance) string { return MiB(i.MemoryMiB) },
		"host mounts": func(i api.Instance) string { return hostMounts(i.HostMounts) },
		"devices":     func(i api.Instance) string { return devices(i.Devices) },
		"variables":   variableNames,
		"resize":      resize,
		"disk":        instanceDisk,
		"disk used":   func(i api.Instance) string { return Size(i.DiskMiBUsed << 20) },
		"age":         func(i api.Instance) string { return Age(i.Created) },
	},
	List: func(c *client.Client, ctx context.Context) ([]api.Instance, error) {
		return c.Instances(ctx, client.InstanceFilter{})
	},
	Get: (*client.Client).Instance,

	Attention: func(i api.Instance) *cluster.Concern { return i.Attention },
}

// variableNames omits the values, because people paste an instance's details into bug reports.
func variableNames(i api.Instance) string {
	return strings.Join(slices.Sorted(maps.Keys(i.Environment)), ", ")
}

// Workloads describe what instances run.
var Workloads = Noun[api.Workload]{
	Plural:  "workloads",
	Name:    func(w api.Workload) string { return w.Name },
	Columns: "name, kind, visibility, image, vcpus, memory, id, description",
	Details: "id, name, description, tenant, visibility, kind, image, pull, entrypoint, command, user, directory, environment, files, secrets, vcpus, memory, shm, disk, pids, " +
		"node, hostname, node labels, architecture, ports, security groups, together, spread, placement, privileged, new privileges, capabilities, drain, restart, on exit, stop grace, stop signal, health, init, ipv4 only, " +
		containerKeys + ", created",
	Optional: containerKeys + ", security groups",
	Values: map[string]func(api.Workload) string{
		"entrypoint":   func(w api.Workload) string { return unlessRedacted(w, Quoted(w.Entrypoint)) },
		"command":      func(w api.Workload) string { return unlessRedacted(w, Quoted(w.Command)) },
		"environment":  func(w api.Workload) string { return unlessRedacted(w, terminal.Text(w.Environment)) },
		"files":        func(w api.Workload) string { return unlessRedacted(w, fileTargets(w.Files)) },
		"shm":          shmSize,
		"capabilities": func(w api.Workload) string { return capabilityChanges(w.Capabilities) },
		"vcpus":        func(w api.Workload) string { return terminal.Text(w.Requirements.VCPUs) },
		"memory":       func(w api.Workload) string { return MiB(w.Requirements.MemoryMiB) },
		"disk":         func(w api.Workload) string { return MiB(w.Requirements.DiskMiB) },
		"health":       func(w api.Workload) string { return HealthCheck(w.Health) },
		"pids":         func(w api.Workload) string { return terminal.Text(w.Requirements.Pids) },
		"node":         func(w api.Workload) string { return w.Requirements.Node },
		"hostname":     func(w api.Workload) string { return w.Requirements.Hostname },
		"architecture": func(w api.Workload) string { return string(w.Requirements.Architecture) },
		"node labels":  func(w api.Workload) string { return terminal.Text(w.Requirements.Labels) },
		"together":     func(w api.Workload) string { return w.Requirements.Together },
		"spread":       func(w api.Workload) string { return w.Requirements.Spread },
		"placement":    func(w api.Workload) string { return string(w.Requirements.Placement) },
		"ports":        func(w api.Workload) string { return PortSpecs(w.Ports) },

		"container hostname": func(w api.Workload) string { return w.Hostname },
		"read only":          func(w api.Workload) string { return ifSet(w.ReadOnly) },
		"tty":                func(w api.Workload) string { return ifSet(w.TTY) },
		"stdin open":         func(w api.Workload) string { return ifSet(w.StdinOpen) },
		"snapshot":           snapshotOptions,
		"backup":             func(w api.Workload) string { return ifOff(w.Backup) },
		"host mounts":        func(w api.Workload) string { return hostMounts(w.HostMounts) },
		"devices":            func(w api.Workload) string { return devices(w.Devices) },
		"tmpfs":              tmpfsMounts,
		"ulimits":            ulimits,
		"hosts":              hostEntries,
	},
	List:   (*client.Client).Workloads,
	Get:    (*client.Client).Workload,
	Remove: (*client.Client).DeleteWorkload,
}

// unlessRedacted keeps a viewer from taking a hidden value for an empty one.
func unlessRedacted(w api.Workload, value string) string {
	if w.Redacted {
		return api.Hidden
	}
	return value
}

// Images are uploaded disks and container images.
var Images = Noun[api.Image]{
	Plural:  "images",
	Name:    func(i api.Image) string { return i.Name },
	Columns: "name, state, format, size, visibility, age, id, architecture, reason",
	Details: "name, state, format, architecture, size, disk, visibility, project, tenant, digest, created, id, reason",
	Values: map[string]func(api.Image) string{
		"state": ImageState,
		"size":  uploadedOf,
		"disk":  func(i api.Image) string { return Size(i.DiskBytes) },
		"age":   func(i api.Image) string { return Age(i.Created) },
	},
	Keys: map[string]func(api.Image) int64{
		"size": func(i api.Image) int64 { return i.Bytes },
		"disk": func(i api.Image) int64 { return i.DiskBytes },
	},
	List:   (*client.Client).Images,
	Get:    (*client.Client).Image,
	Remove: (*client.Client).DeleteImage,
}

// ImageState is "refused" for an image whose content the controller has rejected. The API keeps
// such an image in the state uploading, because it accepts another upload.
func ImageState(i api.Image) string {
	if i.State == cluster.ImageUploading && i.Reason != "" && i.Uploaded == 0 {
		return "refused"
	}
	return string(i.State)
}

// uploadedOf returns the size of an image, after the uploaded part while that is smaller.
func uploadedOf(i api.Image) string {
	if i.Uploaded > 0 && i.Uploaded < i.Bytes {
		return Size(i.Uploaded) + "/" + Size(i.Bytes)
	}
	return Size(i.Bytes)
}

// Volumes are disks that outlive instances.
var Volumes = Noun[api.Volume]{
	Plural:  "volumes",
	Name:    func(v api.Volume) string { return cmp.Or(v.Name, v.ID) },
	Tenant:  func(v api.Volume) string { return v.Tenant },
	Order:   ByName(func(v api.Volume) string { return v.Name }),
	Columns: "name, state, size, used, content, instance, target, age, id, reason",
	Details: "name, state, size, used, growing, no backup, content, storage, instance, target, last target, read only, subpath, shared by, ephemeral, " +
		"copy of, node, move, project, directory, backed up, tenant, created, id, reason",
	Optional: "used, move, backed up",
	Extra:    "backed up",
	Values: map[string]func(api.Volume) string{
		"reason":   func(v api.Volume) string { return orMoving(reasonOr(v.Reason, v.Attention), v.Move) },
		"size":     func(v api.Volume) string { return Size(v.SizeMiB << 20) },
		"used":     func(v api.Volume) string { return Size(v.UsedMiB << 20) },
		"instance": func(v api.Volume) string { return ofMounts(v, func(m api.VolumeMount) string { return m.Instance }) },
		"target":   func(v api.Volume) string { return ofMounts(v, func(m api.VolumeMount) string { return m.Target }) },
		"read only": func(v api.Volume) string {
			return ofMounts(v, func(m api.VolumeMount) string { return Yes(m.ReadOnly) })
		},
		"subpath":   func(v api.Volume) string { return ofMounts(v, func(m api.VolumeMount) string { return m.Subpath }) },
		"shared by": sharedBy,
		"growing":   func(v api.Volume) string { return Yes(v.Growing) },
		"no backup": func(v api.Volume) string { return Yes(v.NoBackup) },
		"backed up": func(v api.Volume) string { return Age(v.BackedUp) },
		"ephemeral": func(v api.Volume) string { return Yes(v.Ephemeral) },
		"copy of":   func(v api.Volume) string { return v.Image + v.Source },
		"age":       func(v api.Volume) string { return Age(v.Created) },
	},
	Keys: map[string]func(api.Volume) int64{
		"size":      func(v api.Volume) int64 { return v.SizeMiB },
		"used":      func(v api.Volume) int64 { return v.UsedMiB },
		"backed up": func(v api.Volume) int64 { return -v.BackedUp.Unix() },
	},
	List:   (*client.Client).Volumes,
	Get:    (*client.Client).Volume,
	Remove: (*client.Client).DeleteVolume,

	Attention: func(v api.Volume) *cluster.Concern { return v.Attention },
}

// SSHKeys are a tenant's public keys.
var SSHKeys = Noun[api.SSHKey]{
	Plural:  "ssh-keys",
	Name:    func(k api.SSHKey) string { return k.Name },
	Columns: "name, fingerprint, age, id",
	Details: "name, fingerprint, key, tenant, created, age, id",
	Values:  map[string]func(api.SSHKey) string{"age": func(k api.SSHKey) string { return Age(k.Created) }},
	List:    (*client.Client).SSHKeys,
	Get:     (*client.Client).SSHKey,
	Remove:  (*client.Client).DeleteSSHKey,
}

// ExternalIPs are the pool addresses that tenants hold.
var ExternalIPs = Noun[api.ExternalIP]{
	Plural:  "external-ips",
	Name:    func(e api.ExternalIP) string { return e.Address.String() },
	Order:   func(a, b api.ExternalIP) int { return a.Address.Compare(b.Address) },
	Columns: "address, state, instance, service, internal, pool, tenant, reason",
	List:    (*client.Client).ExternalIPs,
	Get:     (*client.Client).ExternalIP,
	Remove:  (*client.Client).DeleteExternalIP,

	Attention: func(e api.ExternalIP) *cluster.Concern { return e.Attention },
}

// CNCIs are the routers of subnets.
var CNCIs = Noun[api.CNCI]{
	Plural:  "cncis",
	Name:    func(c api.CNCI) string { return c.ID },
	Order:   ByName(func(c api.CNCI) string { return c.Tenant }),
	Columns: "id, state, role, prefix, prefix6, underlay, tenant, node, age, reason",
	Values: map[string]func(api.CNCI) string{
		"age":  func(c api.CNCI) string { return Age(c.Created) },
		"role": CNCIRole,
	},
	List: (*client.Client).CNCIs,
	Get:  (*client.Client).CNCI,
}

// CNCIRole says in one word what a CNCI is to its subnet.
func CNCIRole(c api.CNCI) string {
	switch {
	case c.StandIn:
		return "stand-in"
	case c.Standby:
		return "standby"
	}
	return "gateway"
}

// instanceDisk explains a VM without a reservation, whose disk is not empty.
func instanceDisk(i api.Instance) string {
	if i.Kind == cluster.KindVM && i.DiskMiB == 0 {
		return "the size of its image or boot volume"
	}
	return MiB(i.DiskMiB)
}
