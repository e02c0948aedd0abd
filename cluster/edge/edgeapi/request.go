package edgeapi

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
)

// Bounds of requests.
const (
	MaxContainers = 64      // in one run or placement
	MaxRequested  = 1024    // containers that one member has asked for
	MaxMessage    = 1 << 20 // bytes of one request or answer between members, in JSON

	maxRun = MaxMessage / 2 // leaves room for the variables that placing adds
)

// Run asks for some containers, all or none.
type Run struct {
	Containers []Container `json:"containers"`
	// Count runs that many copies of a single container, each on another member. Zero means one.
	Count int `json:"count,omitempty"`
}

// Validate reports all problems of the request; the error is of class cluster.ErrInvalid.
func (r Run) Validate() error {
	var problems cluster.Problems
	validateContainers(r.Containers, &problems)
	size := 0
	for _, c := range r.Containers {
		encoded, _ := json.Marshal(c.WithDefaults()) // these types always encode
		size += len(encoded)
	}
	problems.AddIf(size > maxRun, "containers", "must be at most %d KiB together; split the request", maxRun>>10)
	problems.AddIf(r.Count < 0 || r.Count > MaxContainers, "count", "must be from 1 to %d", MaxContainers)
	if r.Count > 1 && len(r.Containers) > 0 {
		first := r.Containers[0]
		problems.AddIf(len(r.Containers) > 1, "count", "applies to a single container, and there are %d; list each copy in the file", len(r.Containers))
		problems.AddIf(first.Colocate, "count", "puts each copy on another member, which co-location forbids; remove one of the two")
		problems.AddIf(cluster.ValidName(first.Name) && !cluster.ValidName(CopyName(first.Name, r.Count)), "name", "is too long for the suffix -%d; shorten it", r.Count)
	}
	return problems.Err()
}

// CopyName is the name of the nth copy of a container, counted from 1.
func CopyName(name string, n int) string { return fmt.Sprintf("%s-%d", name, n) }

// Validate reports all problems of the placement; the error is of class cluster.ErrInvalid.
func (p Placement) Validate() error {
	var problems cluster.Problems
	problems.AddIf(!cluster.ValidID(p.ID), "id", "must be a UUID")
	problems.AddIf(slices.ContainsFunc(p.Containers, func(c Container) bool { return c.Name == "" }), "containers", "each needs a name")
	validateContainers(p.Containers, &problems)
	return problems.Err()
}

func validateContainers(containers []Container, problems *cluster.Problems) {
	if len(containers) == 0 || len(containers) > MaxContainers {
		problems.Add("containers", "must be from 1 to %d, and there are %d", MaxContainers, len(containers))
		return
	}
	before := len(*problems)
	for i, c := range containers {
		prefix := ""
		if len(containers) > 1 {
			prefix = label(containers, i) + "."
		}
		c.validate(prefix, problems)
		problems.AddIf(c.Name != "" && slices.ContainsFunc(containers[:i], func(o Container) bool { return o.Name == c.Name }),
			prefix+"name", "is used twice; rename one of the two")
	}
	if len(*problems) == before { // the number of ports is now bounded
		validateSharedPorts(containers, problems)
	}
}

// validateSharedPorts finds co-located containers that publish the same port.
func validateSharedPorts(containers []Container, problems *cluster.Problems) {
	owners := map[MemberPort]int{}
	for i, c := range containers {
		if !c.Colocate {
			continue
		}
		for _, port := range c.NamedPorts() {
			if owner, taken := owners[port]; taken {
				problems.Add(label(containers, i)+".ports", "%s is also published by %s, which runs on the same member; change one of the two",
					port, label(containers, owner))
				break
			}
			owners[port] = i
		}
	}
}

func label(containers []Container, i int) string {
	if name := containers[i].Name; cluster.ValidName(name) {
		return name
	}
	return fmt.Sprintf("containers[%d]", i)
}

// StopRequest asks a member to delete a container that it asked for.
type StopRequest struct {
	Name string `json:"name"`
	// DiscardData also deletes a container whose image declares a VOLUME.
	DiscardData bool `json:"discard_data,omitempty"`
	// Force frees the name even if the host does not answer.
	Force bool `json:"force,omitempty"`
}

// ExitRequest asks a member to delete its own and its hosted containers, and to leave the edge.
type ExitRequest struct {
	// Force deletes data, and abandons containers whose hosts do not answer.
	Force bool `json:"force,omitempty"`
	// Check only reports what stands in the way, and changes nothing.
	Check bool `json:"check,omitempty"`
}

// Progress describes a slow step of a request.
type Progress struct {
	Name    string `json:"name,omitempty"` // of the container, if the step concerns one
	Message string `json:"message"`
}

func (p Progress) String() string {
	if p.Name == "" {
		return p.Message
	}
	return p.Name + ": " + p.Message
}

// Member is a member of the edge as another one knows it.
type Member struct {
	ID       string            `json:"id"`
	Address  netip.Addr        `json:"address"`
	Free     cluster.Resources `json:"free"`
	CPUClass CPUClass          `json:"cpu_class"`
	Age      cluster.Duration  `json:"age"` // of this information
	Self     bool              `json:"self,omitempty"`
	// Unreachable means that it cannot be dialled, so it hosts nothing for others.
	Unreachable bool `json:"unreachable,omitempty"`
	// Silent means that the member did not answer the last call. Age is zero if the time of the
	// last contact is unknown.
	Silent bool `json:"silent,omitempty"`
	// Disk is set only for this member, once it has been measured.
	Disk *Disk `json:"disk,omitempty"`
}
