// Package edgeapi declares what the parts of edge mode exchange: the command line with its member,
// and members with each other.
package edgeapi

import (
	"cmp"
	"errors"
	"net/netip"
	"slices"
	"strings"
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

// Spec returns the workload that runs the container, with its defaults.
func (c Container) Spec() cluster.WorkloadSpec {
	return cluster.WorkloadSpec{
		Kind:         cluster.KindContainer,
		Image:        c.Image,
		Command:      c.Args,
		Environment:  c.Environment,
		Ports:        c.Ports,
		Requirements: cluster.Requirements{VCPUs: c.CPUs, MemoryMiB: c.MemoryMiB},
		OnExit:       cluster.RestartAlways,
	}.WithDefaults()
}

// WithDefaults returns the container with all defaults filled in, except its name.
func (c Container) WithDefaults() Container {
	spec := c.Spec()
	c.Ports, c.CPUs, c.MemoryMiB = spec.Ports, spec.Requirements.VCPUs, spec.Requirements.MemoryMiB
	c.CPUClass = cmp.Or(c.CPUClass, Low)
	return c
}

// Resources returns what the container takes of a member's offer.
func (c Container) Resources() cluster.Resources { return c.Spec().Requirements.Resources() }

// Validate reports all problems of the container as cluster.Problems. The name may be empty.
func (c Container) Validate() error {
	var problems cluster.Problems
	c.validate("", &problems)
	return problems.Err()
}

// fieldNames translates a workload's keys into a container's.
var fieldNames = strings.NewReplacer("requirements.vcpus", "cpus", "requirements.memory_mib", "memory", "command", "args")

func (c Container) validate(prefix string, problems *cluster.Problems) {
	problems.AddIf(c.Name != "" && !cluster.ValidName(c.Name), prefix+"name",
		"%.80q is not a valid name; use up to 63 lower-case letters, digits and hyphens", c.Name)
	problems.AddIf(c.CPUClass != "" && c.CPUClass != Low && c.CPUClass != High, prefix+"cpu_class", "%.80q is not a CPU class; use low or high", c.CPUClass)
	spec := c.Spec()
	found, _ := errors.AsType[cluster.Problems](spec.Validate())
	for _, problem := range found {
		if !strings.HasPrefix(problem.Path, "environment") {
			problem.Path = fieldNames.Replace(problem.Path)
		}
		*problems = append(*problems, cluster.FieldError{Path: prefix + problem.Path, Problem: problem.Problem})
	}
	problems.AddIf(slices.ContainsFunc(spec.Ports, func(p cluster.PortSpec) bool { return p.Address == cluster.AtExternalIP }),
		prefix+"ports", "an edge has no external IPs; ports are published at the member's address")
	if len(found) > 0 { // the number of ports may be unbounded
		return
	}
	ports := c.NamedPorts()
	if at := slices.IndexFunc(ports, MemberPort.Reserved); at >= 0 {
		problems.Add(prefix+"ports", "%s is reserved for SSH or ciao; publish another port", ports[at])
	}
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
	Reason  string          `json:"reason"`
	Image   string          `json:"image"`
	Member  netip.Addr      `json:"member,omitzero"` // address of its host
	Ports   []PublishedPort `json:"ports,omitempty"`
	Created time.Time       `json:"created"`
	// Volumes describe the VOLUMEs of its image, for people. Deleting it deletes their data.
	Volumes []string `json:"volumes,omitempty"`
}

// PublishedPort is a port of the host's address that leads to a container.
type PublishedPort struct {
	Published int              `json:"published"`
	Port      int              `json:"port"`
	Protocol  cluster.Protocol `json:"protocol"`
}

// LogOptions select a container's output.
type LogOptions struct {
	Tail   int // number of last lines; negative means all
	Follow bool
}
