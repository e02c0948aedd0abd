package cluster

import "time"

// Survival says what the death of one node would cost a service or an instance now. If a service
// runs on several nodes, it describes the worst case.
type Survival struct {
	Name     string    `json:"name" doc:"of the service or instance"`
	Outage   Outage    `json:"outage" doc:"none, brief (it recovers by itself) or lasting (until the node returns, or somebody intervenes)"`
	Downtime Duration  `json:"downtime,omitempty" doc:"of a brief outage: an estimate, without the time to pull the image and to start the program"`
	Loss     DataLoss  `json:"loss" doc:"if the node never returns: none, since-backup, or all (some data has no backup)"`
	BackedUp time.Time `json:"backed_up,omitzero" doc:"with since-backup: the instant of the oldest backup that a restore would use"`
	Summary  string    `json:"summary" doc:"the cost and its reason, for people"`
	Remedies []Remedy  `json:"remedies,omitempty" doc:"what would lower the cost"`
}

// Remedy is a change that would lower the cost of a node's death.
type Remedy struct {
	Advice  string `json:"advice" doc:"an instruction, for people"`
	Command string `json:"command,omitempty" doc:"the ciao command for it, if there is one; it discards no data"`
}

// Outage classifies how long a service is down after a node's death.
type Outage string

// Outages, from the shortest.
const (
	OutageNone    Outage = "none"
	OutageBrief   Outage = "brief"
	OutageLasting Outage = "lasting"
)

// DataLoss classifies what is lost with a node that never returns.
type DataLoss string

// Losses, from the smallest.
const (
	LossNone        DataLoss = "none"
	LossSinceBackup DataLoss = "since-backup"
	LossAll         DataLoss = "all"
)
