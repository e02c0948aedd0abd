package api

import "github.com/ciaocloud/ciao/cluster"

// NewWorkload returns the request that creates a workload.
func NewWorkload(name string, visibility cluster.Visibility, spec cluster.WorkloadSpec) CreateWorkload {
	return CreateWorkload{
		Name: name, Visibility: visibility, Kind: spec.Kind, Description: spec.Description, Image: spec.Image, Pull: spec.Pull,
		CloudInit: spec.CloudInit, SSHKeys: spec.SSHKeys, Firmware: spec.Firmware, Entrypoint: spec.Entrypoint, Command: spec.Command, Environment: spec.Environment,
		User: spec.User, Directory: spec.Directory, Privileged: spec.Privileged, Restart: spec.Restart, OnExit: spec.OnExit, NewPrivileges: spec.NewPrivileges, Drain: spec.Drain, StopGrace: cluster.FormatGrace(spec.StopGrace),
		Requirements: Requirements{
			VCPUs: float64(spec.Requirements.VCPUs) / float64(cluster.VCPU), MemoryMiB: spec.Requirements.MemoryMiB,
			DiskMiB: spec.Requirements.DiskMiB, Pids: spec.Requirements.Pids, Node: spec.Requirements.Node, Hostname: spec.Requirements.Hostname,
			Labels: spec.Requirements.Labels, Together: spec.Requirements.Together, Spread: spec.Requirements.Spread,
			Placement: spec.Requirements.Placement, Architecture: spec.Requirements.Architecture,
			Limits: Limits{VCPUs: float64(spec.Requirements.Limits.VCPUs) / float64(cluster.VCPU), MemoryMiB: spec.Requirements.Limits.MemoryMiB},
		},
		Ports: PortSpecs(spec.Ports), Volumes: VolumeSpecs(spec.Volumes),
		Options: spec.Options,
	}
}

// PortSpecs converts published ports for the API.
func PortSpecs(specs []cluster.PortSpec) []PortSpec {
	all := make([]PortSpec, len(specs))
	for i, p := range specs {
		all[i] = PortSpec(p)
	}
	return all
}

// VolumeSpecs converts volumes for the API.
func VolumeSpecs(specs []cluster.VolumeSpec) []VolumeSpec {
	all := make([]VolumeSpec, len(specs))
	for i, v := range specs {
		all[i] = VolumeSpec(v)
	}
	return all
}
