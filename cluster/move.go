package cluster

import "time"

// MovePhase is how far a move has come.
type MovePhase string

// Phases of a move. Until it is committed, the data belongs to its source.
const (
	MovePending   MovePhase = "pending"   // waits for its turn, or for the target to accept it
	MoveCopying   MovePhase = "copying"   // its instances keep running
	MoveFinishing MovePhase = "finishing" // the last pass, or the memory of a VM that moves live
	MoveCommitted MovePhase = "committed" // the data belongs to the target; the source erases its copy
	MoveUndoing   MovePhase = "undoing"   // the source resumes, and the target erases its copy
	MoveDone      MovePhase = "done"
	MoveFailed    MovePhase = "failed"
	MoveCancelled MovePhase = "cancelled"
)

// Ended reports whether nothing is left to do.
func (p MovePhase) Ended() bool { return p == MoveDone || p == MoveFailed || p == MoveCancelled }

// DefaultMovePause is the default of [MoveOptions.MaxPause].
const DefaultMovePause = Duration(30 * time.Second)

// MoveOptions are an operator's choices for a move.
type MoveOptions struct {
	Restart   bool     `json:"restart,omitempty" doc:"shut a VM down for the last pass, in place of a live migration"`
	MaxPause  Duration `json:"max_pause,omitempty" doc:"how long the last pass may take before the instance resumes on its source; default 30s"`
	Bandwidth int64    `json:"bandwidth,omitempty" minimum:"0" doc:"bytes per second, except during the pause; default: the source's launcher.move_bandwidth_mib"`
}

// Move takes an instance, a volume or a snapshot to another node, with everything that must share
// its node. A conversion takes a volume to another storage instead.
type Move struct {
	ID     string `json:"id"`
	Tenant string `json:"tenant"`
	// the id and the display name (instance db) of what the operator has named
	Subject string `json:"subject"`
	Name    string `json:"name"`
	// ids of everything that moves; the volumes are the local ones
	Instances []string `json:"instances,omitempty"`
	Volumes   []string `json:"volumes,omitempty"`
	Snapshots []string `json:"snapshots,omitempty"`

	From       string      `json:"from"` // id of a node
	To         string      `json:"to"`
	Options    MoveOptions `json:"options,omitzero"`
	Evacuation bool        `json:"evacuation,omitempty"` // the evacuation of From has begun it
	Withdrawn  bool        `json:"withdrawn,omitempty"`  // that evacuation has cancelled it
	Live       bool        `json:"live,omitempty"`       // no instance stops
	Chosen     bool        `json:"chosen,omitempty"`     // the cluster chose To, and may choose again
	Refused    []string    `json:"refused,omitempty"`    // ids of chosen nodes that refused the move

	// Storage is the target of a conversion. From and To are then both the node that copies the
	// volume, or empty if it has no data, and Instances are the volume's users.
	Storage Storage `json:"storage,omitempty"`

	Phase    MovePhase    `json:"phase"`
	Reason   string       `json:"reason,omitempty"`
	Cause    Cause        `json:"cause,omitempty"`
	Progress CopyProgress `json:"progress,omitzero"`
	Left     Duration     `json:"left,omitempty"` // estimated time; zero if unknown
	Warnings []string     `json:"warnings,omitempty"`
	// Attempt is the id under which the nodes know the present attempt.
	Attempt    string `json:"attempt,omitempty"`
	Attempts   int    `json:"attempts,omitempty"`
	Cancelling bool   `json:"cancelling,omitempty"`
	Installed  bool   `json:"installed,omitempty"` // committed: the target has put its copy in place

	Sent     int64     `json:"sent,omitempty"`  // bytes, once it is committed
	Pause    Duration  `json:"pause,omitempty"` // on the source, until it was sealed
	Created  time.Time `json:"created"`
	Finished time.Time `json:"finished,omitzero"`
}

// Converts reports whether the move is a conversion.
func (m Move) Converts() bool { return m.Storage != "" }

// Receives reports whether a node is the target of an attempt that may still be committed. It then
// needs the images and secrets of the instances.
func (m Move) Receives(node string) bool {
	return m.To == node && m.Attempt != "" && (m.Phase == MovePending || m.Phase == MoveCopying || m.Phase == MoveFinishing)
}

// Causes of a failed move, beside [CauseChanged] and [CauseNoNode].
const (
	CauseNotLive     Cause = "not-live"    // a VM cannot migrate live to the target, but can with a restart
	CauseInterrupted Cause = "interrupted" // a node or the link between them has failed; a retry may succeed
)
