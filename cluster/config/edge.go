package config

import (
	"net/netip"
	"path/filepath"

	"github.com/ciaocloud/ciao/cluster"
)

// Edge configures `ciao run member`, which makes a cluster of one machine a member of an edge.
type Edge struct {
	Address   string `yaml:"address"`   // IPv4 address that other members dial; empty disables it
	CPUClass  string `yaml:"cpu_class"` // low or high
	Directory string `yaml:"directory"` // only root can enter it
	// Disk limits for all guests and for each guest, including images. Zero selects the default.
	DiskMiB          cluster.Limit `yaml:"disk_mib,omitempty"`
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
