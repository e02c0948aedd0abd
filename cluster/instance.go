package cluster

import (
	"cmp"
	"net/netip"
	"time"
)

// Instance is one copy of a workload: running, stopped or still to be created.
type Instance struct {
	ID string `json:"id"`
	// unique among the tenant's instances; its host and DNS name
	Name     string       `json:"name"`
	Tenant   string       `json:"tenant"`
	Workload string       `json:"workload"` // id; the recipe itself is frozen in Spec
	Kind     Kind         `json:"kind"`
	Spec     WorkloadSpec `json:"spec"`
	// nil if a service, a job or an earlier release created it
	Added *Additions `json:"added,omitempty"`
	// Network is that of its subnet. DNSName, if set, replaces Name in the subnet's DNS.
	Network string `json:"network,omitempty"`
	DNSName string `json:"dns_name,omitempty"`
	// the uploaded image that it starts from, if any; Spec has the image's name
	Image   *ImageContent     `json:"image,omitempty"`
	Labels  map[string]string `json:"labels,omitempty"`
	Desired Desired           `json:"desired"`
	State   State             `json:"state"`
	// container: the image from a registry that it runs, or is to start from
	Pin ImagePin `json:"pin,omitzero"`
	// counts its starts; commands and reports carry it, so that late ones are recognised
	Generation uint64 `json:"generation"`
	Node       string `json:"node,omitempty"`
	// it has run on Node, where the restart policy on-node keeps it
	Bound bool `json:"bound,omitempty"`
	// of the node on which it last ran; empty if it has not run, or only under an earlier release
	Architecture Architecture `json:"architecture,omitempty"`
	// a failover has moved it off its node, and it has not run or ended since; it waits
	// without a deadline for capacity and for its network
	Displaced bool `json:"displaced,omitempty"`
	// container: what Node last reported
	ImageVolumes ImageVolumes   `json:"image_volumes,omitempty"`
	Paths        *InstancePaths `json:"paths,omitempty"`
	// container: its node discards the root file system whenever this changes, and keeps the VOLUME
	// directories; zero until its service first does that
	Root uint64 `json:"root,omitempty"`
	// id of the instance that it will replace
	Replaces string `json:"replaces,omitempty"`
	// id of the instance that will replace it
	Replacement string `json:"replacement,omitempty"`
	// its replacement has taken over, so it is deleted when it has stopped
	Retired   bool         `json:"retired,omitempty"`
	Subnet    string       `json:"subnet,omitempty"`
	MAC       string       `json:"mac,omitempty"`
	Addresses []netip.Addr `json:"addresses,omitempty"` // IPv4, then IPv6
	// the first of the numbers that were drawn for its published ports; zero if they follow from
	// Addresses
	FirstPort uint16 `json:"first_port,omitempty"`
	// why it is in its state, for the user
	Reason  string `json:"reason,omitempty"`
	Cause   Cause  `json:"cause,omitempty"`   // of Reason; read it with Why
	Summary string `json:"summary,omitempty"` // of Reason, for viewers; it never quotes a program
	// the last nodes that could not start it, since it was last asked to start
	Refusals []Refusal `json:"refusals,omitempty"`
	ExitCode *int      `json:"exit_code,omitempty"`
	// replaces Spec.StopGrace until it is started again, if its stop was requested with one
	Grace Duration `json:"grace,omitempty"`
	// how often its node has restarted it by itself since its last start
	Restarts    int       `json:"restarts,omitempty"`
	Forgiven    int       `json:"forgiven,omitempty"`    // of Restarts; see Crashes
	Explanation string    `json:"explanation,omitempty"` // why it was placed on its node
	Created     time.Time `json:"created"`
	Changed     time.Time `json:"changed"` // of State
	// Crashed describes its recent crashes, as the controller has learnt of them. The crashes
	// between two steady runs are one bout.
	Crashed struct {
		Bouts int       `json:"bouts"`
		First time.Time `json:"first"`
		Last  time.Time `json:"last"`
	} `json:"crashed,omitzero"`
	// cnci: its address on the underlay, as its agent reported it
	Underlay netip.Addr `json:"underlay,omitzero"`
	// cnci: when its agent and node were both found absent; zero once the agent has caught up
	AgentLost time.Time `json:"agent_lost,omitzero"`

	Service  string `json:"service,omitempty"`  // id of the service that it belongs to
	Revision uint64 `json:"revision,omitempty"` // of that service
	Job      string `json:"job,omitempty"`      // id of the job that it belongs to
	Run      uint64 `json:"run,omitempty"`      // number of that job's run
	Number   int    `json:"number,omitempty"`   // in its service or run, from 1
	// how often its job has restarted it
	Retries int `json:"retries,omitempty"`
	// its job keeps it only for its log and exit code; see Resources
	Released bool `json:"released,omitempty"`

	Restoring string `json:"restoring,omitempty"` // id of the unfinished Restore that replaces its data
	Purge     bool   `json:"purge,omitempty"`     // deleting: its data is erased, not kept as a Deletion

	Lineages OwnLineages `json:"lineages,omitzero"`
	LeftData *LeftData   `json:"left_data,omitempty"` // on its previous node

	// a move is about to stop it, so it is not ready and gets no new connections
	Departing bool `json:"departing,omitempty"`
	Drained   bool `json:"drained,omitempty"` // departing: its CNCI and the ingress have dropped it
	// active: it has moved live, and Node has yet to report that it has resumed
	Resuming bool `json:"resuming,omitempty"`
	// id of the committed Move whose data Node has yet to install; it gets no command until then
	Arriving string `json:"arriving,omitempty"`

	Resize *Resize `json:"resize,omitempty"`

	Member Membership `json:"member,omitzero"` // of its service
	// Routed is set before an ingress proxy learns of it, and cleared once all proxies have dropped
	// it and finished its requests. Until then its stop is delayed, for a bounded time.
	Routed bool `json:"routed,omitempty"`

	// results of its checks since its program last started; see Ready
	Probe Verdict `json:"probe,omitzero"` // by its CNCI
	Check Verdict `json:"check,omitzero"` // by its node
	// Answers has the ports that its service's routes lead to, as its CNCI has found them.
	Answers []PortAnswer `json:"answers,omitempty"`
	// frozen during a snapshot or backup; health checks are suspended meanwhile
	Paused bool `json:"paused,omitempty"`
}

// Additions records which parts of an instance's Spec came from the request that created it, and
// not from its workload. It refers to the values, because a row has no room for a second copy.
type Additions struct {
	Variables   []string `json:"variables,omitempty"`     // keys of Spec.Environment
	SSHKeys     []int    `json:"ssh_keys,omitempty"`      // indexes of Spec.SSHKeys
	SSHKeyNames []string `json:"ssh_key_names,omitempty"` // stored keys, as the request named them
}

// OwnerNames are the names of what an instance belongs to. Those that do not apply are empty.
type OwnerNames struct {
	Tenant  string `json:"tenant,omitempty"`
	Project string `json:"project,omitempty"`
	Service string `json:"service,omitempty"`
	Job     string `json:"job,omitempty"`
}

// InstancePaths are directories of a container that its workload does not show. Long lists are
// cut short.
type InstancePaths struct {
	ImageVolumes []string `json:"image_volumes,omitempty" doc:"the VOLUME directories of its image that no volume covers"`
	Created      []string `json:"created,omitempty" doc:"directories in grants that did not exist, and that its node created for its last start"`
}

// Crashes counts the restarts since the instance last ran steadily. Restarts that are routine do
// not count: those after a reboot, and those after a run that ended with exit code 0.
func (i Instance) Crashes() int { return max(i.Restarts-i.Forgiven, 0) }

// ImageVolumes says whether a container has anonymous volumes on its node for the VOLUME
// directories of its image. Empty is unknown: nodes of earlier releases do not report it.
type ImageVolumes string

// The known values of ImageVolumes.
const (
	NoImageVolumes  ImageVolumes = "none"
	HasImageVolumes ImageVolumes = "some"
	// it has some, and attached volumes cover them all
	CoveredImageVolumes ImageVolumes = "covered"
)

// Exist reports whether the container is known to have such volumes, mounted or covered.
func (v ImageVolumes) Exist() bool { return v == HasImageVolumes || v == CoveredImageVolumes }

// Refusal says why a node could not start an instance, which was then tried on another one.
type Refusal struct {
	Node   string `json:"node" doc:"id of the node"`
	Reason string `json:"reason" doc:"the node's error message"`

	Architecture Architecture `json:"architecture,omitempty" doc:"the node's architecture, if the image does not exist for it"`
}

// Resources are what the instance holds of its node and of its tenant's quota. A released one holds
// only its disk space, and one that is being resized holds the largest of its sizes.
func (i Instance) Resources() Resources {
	if i.Released {
		return Resources{DiskMiB: i.Spec.Requirements.DiskMiB}
	}
	if r := i.Resize; r != nil {
		return i.Spec.Requirements.Resources().Max(r.From.Resources).Max(r.Running)
	}
	return i.Spec.Requirements.Resources()
}

// StopGrace is how long the instance may take to stop before it is killed.
func (i Instance) StopGrace() Duration { return cmp.Or(i.Grace, i.Spec.StopGrace) }

// IsCNCI reports whether the instance is a CNCI, which belongs to the cluster: tenants neither see
// it nor pay for it.
func (i Instance) IsCNCI() bool { return i.Kind == KindCNCI }

// Host is another name of IsCNCI.
//
// Deprecated: Use [Instance.IsCNCI].
func (i Instance) Host() bool { return i.IsCNCI() }

// TerminalSize is the size of a terminal in characters; zero is unknown.
type TerminalSize struct{ Width, Height int }
