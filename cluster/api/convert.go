package api

import (
	"math"

	"github.com/ciaocloud/ciao/cluster"
)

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

// Spec is the inverse of [NewWorkload]. It neither fills in defaults nor validates the result.
func (w CreateWorkload) Spec() (cluster.WorkloadSpec, error) {
	var problems cluster.Problems
	spec := cluster.WorkloadSpec{
		Kind: w.Kind, Description: w.Description, Image: w.Image, Pull: w.Pull, CloudInit: w.CloudInit, SSHKeys: w.SSHKeys, Firmware: w.Firmware,
		Entrypoint: w.Entrypoint, Command: w.Command, Environment: w.Environment, User: w.User, Directory: w.Directory,
		Requirements: cluster.Requirements{
			MemoryMiB: w.Requirements.MemoryMiB, DiskMiB: w.Requirements.DiskMiB, Pids: w.Requirements.Pids, Node: w.Requirements.Node, Hostname: w.Requirements.Hostname,
			Labels: w.Requirements.Labels, Together: w.Requirements.Together, Spread: w.Requirements.Spread,
			Placement: w.Requirements.Placement, Architecture: w.Requirements.Architecture,
		},
		Privileged: w.Privileged, NewPrivileges: w.NewPrivileges, Restart: w.Restart, OnExit: w.OnExit, Drain: w.Drain,
		Options: w.Options,
	}
	for _, p := range w.Ports {
		spec.Ports = append(spec.Ports, cluster.PortSpec(p))
	}
	for _, v := range w.Volumes {
		spec.Volumes = append(spec.Volumes, cluster.VolumeSpec(v))
	}
	spec.Requirements.VCPUs = cpuOf("requirements.vcpus", w.Requirements.VCPUs, &problems)
	spec.Requirements.Limits = cluster.Limits{
		VCPUs:     cpuOf("requirements.limits.vcpus", w.Requirements.Limits.VCPUs, &problems),
		MemoryMiB: w.Requirements.Limits.MemoryMiB,
	}
	if w.StopGrace != "" {
		var err error
		if spec.StopGrace, err = cluster.ParseGrace(w.StopGrace); err != nil {
			problems.Add("stop_grace", "%s", err)
		}
	}
	return spec, problems.Err()
}

func cpuOf(path string, vcpus float64, problems *cluster.Problems) cluster.CPU {
	milli := math.Round(vcpus * float64(cluster.VCPU))
	if math.IsNaN(milli) || milli < 0 || milli > float64(cluster.MaxVCPUs*cluster.VCPU) {
		problems.Add(path, "must be from 0.01 to %d", cluster.MaxVCPUs)
		return 0
	}
	return cluster.CPU(milli)
}
