package config

import (
	"net/netip"
	"path/filepath"

	"github.com/ciaocloud/ciao/cluster"
)

// Edge configures `ciao run member`, which makes a cluster of one machine a member of an edge.
type Edge struct {
	// the IPv4 address at which other members reach this machine; empty disables membership. If
	// `network.underlay` loses this address and `network.address` is not set, the member uses the
	// interface's new address, without updating this key
	Address string `yaml:"address"`
	// `low` or `high`; containers that ask for `high` run only on such members; low by default
	CPUClass string `yaml:"cpu_class"`
	// contains the keys, records and socket of `ciao run member`; only root can enter it;
	// /var/lib/ciao/edge by default
	Directory string `yaml:"directory"`
	// disk space of all hosted containers and their images, in MiB; a quarter of Docker's disk by
	// default
	DiskMiB cluster.Limit `yaml:"disk_mib,omitempty"`
	// disk space of a single hosted container, in MiB; by default half of `edge.disk_mib`, and at
	// most 10240
	ContainerDiskMiB cluster.Limit `yaml:"container_disk_mib,omitempty"`
}

// EdgeSocket is the name of the daemon's Unix socket in [Edge.StateDirectory].
const EdgeSocket = "member.sock"

// Enabled reports whether the machine is a member of an edge.
func (e Edge) Enabled() bool { return e.Address != "" }

// StateDirectory has the member's keys and records. It belongs to the daemon's user, whose id other
// processes may share, so Directory keeps them out.
func (e Edge) StateDirectory() string { return filepath.Join(e.Directory, "member") }

// EdgeTenantFile has the certificate and key with which `ciao run member` uses its own cluster.
func (p PKI) EdgeTenantFile() string { return p.CertificateFile("edge-tenant") }

func (e *Edge) setDefaults() {
	if e.Enabled() {
		setDefault(&e.CPUClass, "low")
		setDefault(&e.Directory, "/var/lib/ciao/edge")
	}
}

func (e Edge) validate(problems *cluster.Problems) {
	if !e.Enabled() {
		problems.AddIf(e != Edge{}, "edge.address", "is missing: the IPv4 address at which other members reach this machine")
		return
	}
	address, err := netip.ParseAddr(e.Address)
	problems.AddIf(err != nil || !address.Is4(), "edge.address", "%q is not an IPv4 address such as 192.0.2.1", e.Address)
	problems.AddIf(e.CPUClass != "low" && e.CPUClass != "high", "edge.cpu_class", "%q is not a CPU class; use low or high", e.CPUClass)
	problems.AddIf(e.DiskMiB < cluster.Unlimited, "edge.disk_mib", "must be a number of MiB, or unlimited")
	problems.AddIf(e.ContainerDiskMiB < cluster.Unlimited, "edge.container_disk_mib", "must be a number of MiB, or unlimited")
	problems.AddIf(!filepath.IsAbs(e.Directory), "edge.directory", "%q must be an absolute path", e.Directory)
}
