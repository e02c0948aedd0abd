package api

import (
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// ChangeMove is the watch change type of moves.
const ChangeMove = "move"

// NewMove moves one instance, volume or snapshot to another node.
type NewMove struct {
	Instance string `json:"instance,omitempty" maxLength:"128" doc:"name or id"`
	Volume   string `json:"volume,omitempty" maxLength:"128" doc:"name or id"`
	Snapshot string `json:"snapshot,omitempty" maxLength:"128" doc:"name or id"`
	To       string `json:"to,omitempty" maxLength:"253" doc:"host name or id of a node; chosen by the cluster if empty"`

	cluster.MoveOptions
}

// Conversion moves a filesystem volume to another storage.
type Conversion struct {
	Storage  cluster.Storage  `json:"storage" maxLength:"16" doc:"ceph or local"`
	MaxPause cluster.Duration `json:"max_pause,omitempty" doc:"how long the last pass may take before the instances resume on the old storage; default 30s"`
}

// Move takes an instance, a volume or a snapshot to another node, with everything that must share
// its node. It is listed for a while after it has ended.
type Move struct {
	ID        string   `json:"id" doc:"UUID"`
	Tenant    string   `json:"tenant" doc:"id of the owner of its data"`
	Name      string   `json:"name" doc:"the kind and name of its subject"`
	Subject   string   `json:"subject" doc:"id of the instance, volume or snapshot that was named"`
	Instances []string `json:"instances" nullable:"false" doc:"ids of all instances that move"`
	Volumes   []string `json:"volumes" nullable:"false" doc:"ids of all local volumes that move"`
	Snapshots []string `json:"snapshots" nullable:"false" doc:"ids of all snapshots that move"`

	From       string              `json:"from" doc:"id of the source node"`
	To         string              `json:"to" doc:"id of the target node"`
	Options    cluster.MoveOptions `json:"options,omitzero"`
	Evacuation bool                `json:"evacuation,omitempty" doc:"it is part of the evacuation of its source"`
	Live       bool                `json:"live" doc:"it is a live migration; known once the target has accepted it"`

	Storage cluster.Storage `json:"storage,omitempty" doc:"set if the move converts a volume to this storage; from and to are then the node that copies it, if any"`

	Phase      cluster.MovePhase    `json:"phase" doc:"pending, copying, finishing, committed or undoing; at its end done, failed or cancelled"`
	Reason     string               `json:"reason" doc:"why it waits, is being undone or has failed"`
	Cause      cluster.Cause        `json:"cause,omitempty" doc:"of a failure, for programs: not-live, interrupted, full or no-node; later versions may add values"`
	Progress   cluster.CopyProgress `json:"progress,omitzero"`
	Left       cluster.Duration     `json:"left,omitempty" doc:"estimated time; missing if unknown"`
	Attempts   int                  `json:"attempts" doc:"how many have begun"`
	Cancelling bool                 `json:"cancelling,omitempty" doc:"a user has cancelled it"`
	Warnings   []string             `json:"warnings,omitempty"`

	Sent     int64            `json:"sent,omitempty" doc:"bytes, once it is committed"`
	Pause    cluster.Duration `json:"pause,omitempty" doc:"how long its instances were paused or stopped on the source"`
	Created  time.Time        `json:"created"`
	Finished time.Time        `json:"finished,omitzero"`

	Attention *cluster.Concern `json:"attention,omitempty" doc:"why it needs attention; absent if it does not"`
}

// Cancellable reports whether the move can still be cancelled.
func (m Move) Cancellable() bool {
	return !m.Phase.Ended() && m.Phase != cluster.MoveCommitted && !m.Cancelling
}
