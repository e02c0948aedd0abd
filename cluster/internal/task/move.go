package task

import (
	"net/netip"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
)

// MoveStep is one step of an attempt to move data between two nodes.
type MoveStep string

// The steps of an attempt, in order. The first four share a session in the memory of both nodes,
// and cannot be repeated. The session ends if one of them fails or is cancelled, if the link
// breaks, or if no step follows within [MoveIdle]. The source then resumes its instances, unless it
// is sealed. A step without a session fails with cluster.CauseInterrupted.
const (
	// MoveExpect makes the target accept one connection with the ticket. It returns Result.Port.
	MoveExpect MoveStep = "expect"
	// MoveBegin connects the source, and returns when the target has accepted the MoveSet and
	// reserved room for it. Nothing has stopped. It returns Result.Live.
	MoveBegin MoveStep = "begin"
	// MoveCopy returns when only the last pass is left.
	MoveCopy MoveStep = "copy"
	// MoveFinish stops or pauses the instances, and returns when the target has a durable copy and
	// the source is sealed: it neither runs the instances nor changes their data, even after a
	// reboot. It returns Result.Pause, Result.Stored and Result.Warnings.
	MoveFinish MoveStep = "finish"
)

// The steps that settle an attempt. They can be repeated, and need no session.
const (
	// MoveInstall puts the target's copy in place after the commit. It starts nothing.
	MoveInstall MoveStep = "install"
	// MoveDrop erases the source's instances and data after MoveInstall.
	MoveDrop MoveStep = "drop"
	// MoveForget erases the target's record of the attempt after MoveDrop.
	MoveForget MoveStep = "forget"

	// MoveRelease ends the attempt on the source, which resumes its instances even if it is sealed.
	MoveRelease MoveStep = "release"
	// MoveDiscard ends the attempt on the target, and erases its copy. If that is installed, it
	// changes nothing and returns Result.Installed.
	MoveDiscard MoveStep = "discard"

	// MoveList returns Result.Attempts, and needs no other field.
	MoveList MoveStep = "list"
)

// MoveIdle is how long a session waits for its next step.
const MoveIdle = time.Minute

// Move is a step of an attempt. Only MoveExpect and MoveBegin have a Ticket and a MoveSet.
type Move struct {
	Step    MoveStep `json:"step"`
	Attempt string   `json:"attempt,omitempty"` // id
	Ticket  Ticket   `json:"ticket,omitzero"`
	MoveSet MoveSet  `json:"cargo,omitzero"`

	// MoveBegin
	Address netip.AddrPort      `json:"address,omitzero"` // of the target
	Options cluster.MoveOptions `json:"options,omitzero"`

	// Storage, in MoveBegin, makes the attempt a conversion of the only volume in MoveSet. One node
	// is then both source and target, and gets neither MoveExpect nor MoveDiscard. MoveInstall also
	// leaves the instances stopped until their next generation. MoveDrop erases only the old copy,
	// and the node remembers the attempt until MoveForget. MoveRelease fails after MoveInstall.
	Storage cluster.Storage `json:"storage,omitempty"`

	// MoveInstall: the new tokens of the volumes, by id; MoveBegin of a conversion: the present one
	Tokens map[string]uint64 `json:"tokens,omitempty"`
}

// Ticket admits one attempt between two nodes. It is never stored.
type Ticket struct {
	From   string `json:"from"` // id of a node
	To     string `json:"to"`
	Secret string `json:"secret"`
}

// MoveSet lists the instances, volumes and snapshots that move together.
type MoveSet struct {
	Instances []MovingInstance `json:"instances,omitempty"`
	// the local volumes that exist, with all fields but ID and Bytes
	Volumes   []cluster.Part   `json:"volumes,omitempty"`
	Snapshots []MovingSnapshot `json:"snapshots,omitempty"`
}

// MovingInstance describes an instance to both nodes.
type MovingInstance struct {
	// as the target will get it after the commit, but without the paths of its subnet and the new
	// tokens; the source has the generation before it
	Start payload.Start `json:"start"`
	// Running is false if the store says that the instance has ended. It then does not start on the
	// target.
	Running bool          `json:"running,omitempty"`
	Grace   time.Duration `json:"grace,omitempty"`
}

// MovingSnapshot is a snapshot with local parts.
type MovingSnapshot struct {
	ID    string         `json:"id"`
	Parts []cluster.Part `json:"parts"`
}

// Attempt is a node's session or record of an attempt.
type Attempt struct {
	ID   string `json:"id"`
	From string `json:"from"`
	To   string `json:"to"`
	// the target has put its copy in place; Tokens are those of MoveInstall
	Installed bool              `json:"installed,omitempty"`
	Tokens    map[string]uint64 `json:"tokens,omitempty"`
	// ids of the resources that it moves
	Instances []string `json:"instances,omitempty"`
	Volumes   []string `json:"volumes,omitempty"`
	Snapshots []string `json:"snapshots,omitempty"`
	// of a conversion: its target, and whether the old copy is erased
	Storage cluster.Storage `json:"storage,omitempty"`
	Dropped bool            `json:"dropped,omitempty"`
}
