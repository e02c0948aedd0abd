package cluster

import "time"

// MaxControllers bounds the controllers of a cluster: five voters and two learners.
const MaxControllers = 7

// ControllerRole is a controller's part in the replicated store.
type ControllerRole string

// The roles, in the order in which a promoted node takes them.
const (
	ControllerPromoting ControllerRole = "promoting" // it is not a member of the store yet
	ControllerLearner   ControllerRole = "learner"   // it has a copy of the store, but no vote
	ControllerVoter     ControllerRole = "voter"
	ControllerRemoved   ControllerRole = "removed" // no longer a member; its files are still to be erased
)

// Controller is a node that runs a controller, a scheduler and a member of the embedded store. A
// cluster in which no node was ever promoted has no such rows.
type Controller struct {
	Node string         `json:"node"`
	Role ControllerRole `json:"role"`
	// Since is the time of its last promotion by an operator or, once it has become a voter or been
	// removed, the time of that change.
	Since time.Time `json:"since"`
	// Ticket identifies the promotion, so that a machine never reuses the store of an earlier one.
	// It is empty for the controller that the cluster had before.
	Ticket    string              `json:"ticket,omitempty"`
	Demote    bool                `json:"demote,omitempty"` // an operator wants it removed
	Addresses ControllerAddresses `json:"addresses,omitzero"`
	Member    uint64              `json:"member,omitempty"` // its id in the store; zero if it has none
	Task      MachineTask         `json:"task,omitzero"`    // the pending task of its machine
	// Problem is why its task or its promotion has failed.
	Problem string `json:"problem,omitempty"`
	// Adopted identifies the settings that it was last told to adopt, so that it restarts only once
	// for them.
	Adopted string `json:"adopted,omitempty"`
	// Down is the time at which it stopped answering the leader; zero while it answers.
	Down   time.Time        `json:"down,omitzero"`
	Report ControllerReport `json:"report,omitzero"` // its last answer
}

// Serves reports whether the controller was serving requests at the leader's last probe.
func (c Controller) Serves() bool { return c.MemberRuns() && c.Report.Cause == "" }

// MemberRuns reports whether the controller's store member was part of the majority at the leader's
// last probe. This includes an outdated controller, which serves no requests.
func (c Controller) MemberRuns() bool {
	return c.Down.IsZero() && c.Member != 0 && c.Report.Member == c.Member && c.Report.Cause != CauseNoQuorum && c.Report.Cause != CauseStoreDisk
}

// ControllerAddresses are where the daemons of a controller's machine are reached, as host:port.
type ControllerAddresses struct {
	API       string `json:"api"`
	Scheduler string `json:"scheduler"`
	Store     string `json:"store"`
}

// MachineTask is a change to the files and daemons of a controller's machine. Its launcher carries
// it out, and may do so more than once.
type MachineTask struct {
	Kind MachineTaskKind `json:"kind"`
	ID   string          `json:"id"` // new for each task
}

// MachineTaskKind says what a [MachineTask] does.
type MachineTaskKind string

// The kinds of tasks.
const (
	TaskShare MachineTaskKind = "share" // restart a lone controller so that others can join its store
	TaskJoin  MachineTaskKind = "join"  // become a controller
	TaskAdopt MachineTaskKind = "adopt" // restart with the cluster's settings
	TaskErase MachineTaskKind = "erase" // stop being a controller
)

// ControllerReport is a controller's answer to the leader's probe.
type ControllerReport struct {
	Node    string `json:"node"`
	Version string `json:"version"`
	// Identities are the SSNTP ids of its controller and scheduler, and the id of the key in its
	// admin.pem. A demotion revokes them.
	Identities []string `json:"identities,omitempty"`
	// Cause and Reason say why it does not serve requests; they are empty while it does.
	Cause  Cause  `json:"cause,omitempty"`
	Reason string `json:"reason,omitempty"`
	// Member is the id of its member of the store; zero while that does not run.
	Member uint64 `json:"member,omitempty"`
	// Unreached are the ids of the members that it cannot connect to.
	Unreached     []uint64 `json:"unreached,omitempty"`
	NoScheduler   bool     `json:"no_scheduler,omitempty"` // its scheduler does not answer
	MissingImages int      `json:"missing_images,omitempty"`
	// Differing are the keys of its cluster file that differ from the cluster's settings.
	Differing []string `json:"differing,omitempty"`
	// FileProblem is why its cluster file cannot be loaded, which would fail its next restart.
	FileProblem string `json:"file_problem,omitempty"`
	// SlowDisk is how long a sync of the store's disk takes; zero unless most syncs are slow.
	SlowDisk time.Duration `json:"slow_disk,omitempty"`
	// DiskProblem is why writes to the store's disk fail. It is empty if the disk is only full.
	DiskProblem string `json:"disk_problem,omitempty"`
}

// Causes that concern controllers.
const (
	CauseNoQuorum       Cause = "no-quorum"       // it does not reach a majority of the voters
	CauseOutdated       Cause = "outdated"        // a newer version has migrated the store
	CauseStoreDisk      Cause = "store-disk"      // its disk is full, read-only or failing
	CauseStoreSlow      Cause = "store-slow"      // its disk takes long to sync, or hangs
	CauseRevoked        Cause = "revoked"         // it was demoted, or another controller has restored the store
	CauseControllerDown Cause = "controller-down" // it does not answer
	CauseNoMargin       Cause = "no-margin"       // the loss of one more voter would cost the quorum
	CauseEvenVoters     Cause = "even-voters"     // one voter fewer would tolerate as many failures
	CauseSettings       Cause = "settings"        // its cluster file differs from the cluster's settings
	CauseNoScheduler    Cause = "no-scheduler"    // its scheduler does not answer, so it cannot lead
)

// ControllerSettings are the keys of the cluster file that all controllers must agree on.
type ControllerSettings struct {
	// Keys maps paths such as scheduler.placement to values in JSON.
	Keys map[string]string `json:"keys,omitempty"`
	// Files maps the paths of keys that name files to the contents, which may be secret.
	Files map[string][]byte `json:"files,omitempty"`
	// APINames are the names of `ciao init --api-name`.
	APINames []string `json:"api_names,omitempty"`
}
