// Package edgeapi declares what the parts of edge mode exchange: the command line with its member,
// and members with each other.
package edgeapi

import (
	"net/netip"
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// Port is the TCP port on which members listen.
const Port = 8895

// Tenant is the tenant of a member's own cluster that holds the containers it hosts.
const Tenant = "edge"

// CPUClass ranks a member's processors. A container that asks for High runs only on such members.
type CPUClass string

// CPU classes. The empty class means Low.
const (
	Low  CPUClass = "low"
	High CPUClass = "high"
)

// Container describes a container to run. Zero resources mean the defaults of a workload.
type Container struct {
	Name        string             `json:"name,omitempty"` // unique for the member that asks; generated if empty
	Image       string             `json:"image"`
	Args        []string           `json:"args,omitempty"` // replace the image's command
	Environment map[string]string  `json:"environment,omitempty"`
	Ports       []cluster.PortSpec `json:"ports,omitempty"`
	CPUs        cluster.CPU        `json:"cpus,omitempty"`
	MemoryMiB   int64              `json:"memory_mib,omitempty"`
	CPUClass    CPUClass           `json:"cpu_class,omitempty"`
	// Colocate puts it on one member with the others of its request that set Colocate.
	Colocate bool `json:"colocate,omitempty"`
}

// States that a container has in addition to those of an instance.
const (
	Placing = "placing" // no member has accepted it yet
	Missing = "missing" // its host does not answer
	Lost    = "lost"    // its host left the edge, or the host's operator deleted it
)

// Status is a container as the member that asked for it sees it.
type Status struct {
	Name    string          `json:"name"`
	ID      string          `json:"id"`    // of its instance on the host
	State   string          `json:"state"` // a cluster.State, Placing, Missing or Lost
	Reason  string          `json:"reason,omitempty"`
	Image   string          `json:"image"`
	Member  netip.Addr      `json:"member,omitzero"` // address of its host
	Ports   []PublishedPort `json:"ports,omitempty"`
	Created time.Time       `json:"created"`
}

// PublishedPort is a port of the host's address that leads to a container.
type PublishedPort struct {
	Published int              `json:"published"`
	Port      int              `json:"port"`
	Protocol  cluster.Protocol `json:"protocol"`
}

// LogOptions select a container's output.
type LogOptions struct {
	Tail   int // number of last lines, as in client.Logs
	Follow bool
}
