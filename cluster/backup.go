package cluster

import "time"

// Repository is a restic repository for a tenant's backups. A cluster repository has no Tenant, and
// holds the store and the images of the whole cluster.
type Repository struct {
	ID      string `json:"id"`
	Name    string `json:"name"`
	Tenant  string `json:"tenant"`
	Address string `json:"address"` // s3:https://HOST/BUCKET[/PATH], or a directory
	// an operator chose Address, so it may be a private host or a directory
	Trusted bool `json:"trusted,omitempty"`
	// id of the cluster's repository that manages this one; its tenant can only restore from it
	Parent string `json:"parent,omitempty"`
	// another cluster may still write to it, so this one does not until it is taken over
	ReadOnly bool `json:"read_only,omitempty"`
	// when this cluster began to write to it; if two clusters write, the later claim wins
	Claimed time.Time `json:"claimed,omitzero"`
	Sealed  []byte    `json:"sealed"` // the encrypted password and credentials
	State   CopyState `json:"state"`  // pending until its backups are indexed, then ready
	Created time.Time `json:"created"`

	Schedule    string    `json:"schedule,omitempty"`
	TimeZone    string    `json:"time_zone,omitempty"`
	Keep        Retention `json:"keep,omitzero"`
	Scheduled   time.Time `json:"scheduled,omitzero"`   // scheduled runs up to this time are done or skipped
	Rescheduled time.Time `json:"rescheduled,omitzero"` // when Schedule last changed

	Run      BackupRun `json:"run,omitzero"`      // the current or last one
	Previous BackupRun `json:"previous,omitzero"` // the one before Run
	// the start of the last complete, successful run
	Succeeded time.Time `json:"succeeded,omitzero"`

	Indexed  time.Time `json:"indexed,omitzero"` // when its manifests were last listed; zero requests a listing
	Pruned   time.Time `json:"pruned,omitzero"`
	Verified time.Time `json:"verified,omitzero"`
	// when all its data was last verified
	VerifiedAll time.Time    `json:"verified_all,omitzero"`
	Verifying   bool         `json:"verifying,omitempty"` // a user has asked to verify all data
	Damage      string       `json:"damage,omitempty"`    // damage that a verification or a restore found
	Progress    CopyProgress `json:"progress,omitzero"`   // of maintenance
	Reason      string       `json:"reason,omitempty"`    // why maintenance last failed
	Retry       time.Time    `json:"retry,omitzero"`      // when failed maintenance is retried
	Warnings    []string     `json:"warnings,omitempty"`  // about manifests that were not indexed

	// of a cluster repository: identifies the CA key from which its tenants' passwords are derived;
	// empty is the cluster's first
	Identity string `json:"identity,omitempty"`
	// of a cluster repository: when each archive that it still stores expired, by restic's id
	Expired map[string]time.Time `json:"expired,omitempty"`
	Purging bool                 `json:"purging,omitempty"` // an operator has asked to erase the expired archives
}

// Retention says which backups of each subject are kept. The zero value keeps all.
type Retention struct {
	// keeps this many of the newest backups
	Last int `json:"last,omitempty"`
	// keeps the newest backup of each of the last N hours that have one
	Hourly int `json:"hourly,omitempty"`
	// the same for days
	Daily int `json:"daily,omitempty"`
	// the same for weeks
	Weekly int `json:"weekly,omitempty"`
	// the same for months
	Monthly int `json:"monthly,omitempty"`
	// the same for years
	Yearly int `json:"yearly,omitempty"`
}

// RunResult is the outcome of a BackupRun; empty while it is unfinished.
type RunResult string

// Results of a run.
const (
	BackupSucceeded RunResult = "succeeded"
	BackupPartial   RunResult = "partial" // some subjects were not backed up
	BackupFailed    RunResult = "failed"  // nothing was backed up
)

// BackupRun is a scheduled or requested backup of a tenant's instances and volumes to a repository.
// It creates one Backup for each.
type BackupRun struct {
	Number    uint64    `json:"number"`
	Requested time.Time `json:"requested"`
	Scheduled bool      `json:"scheduled,omitempty"` // the schedule of a tenant's repository requested it
	// ids of the instances and volumes to back up; empty means all
	Only     []string  `json:"only,omitempty"`
	Started  time.Time `json:"started,omitzero"`
	Finished time.Time `json:"finished,omitzero"`
	Result   RunResult `json:"result,omitempty"`
	Subjects int       `json:"subjects,omitempty"`
	Done     int       `json:"done,omitempty"`
	Missed   []string  `json:"missed,omitempty"` // the first few subjects that failed, each with its reason
	// the first few pieces of data that no backup can include, each with its reason
	LeftOut []string `json:"left_out,omitempty"`
	Reason  string   `json:"reason,omitempty"` // why it waits
	// when it became blocked
	Waiting time.Time `json:"waiting,omitzero"`
}

// Unfinished reports whether the run was requested and has no result yet.
func (r BackupRun) Unfinished() bool { return r.Number > 0 && r.Result == "" }

// Backup is a point-in-time copy of a subject's data in a repository.
type Backup struct {
	ID         string       `json:"id"`
	Name       string       `json:"name"` // unique among the tenant's backups
	Tenant     string       `json:"tenant"`
	Repository string       `json:"repository"` // id
	Run        uint64       `json:"run,omitempty"`
	Scheduled  bool         `json:"scheduled,omitempty"` // see BackupRun
	State      CopyState    `json:"state"`
	Reason     string       `json:"reason,omitempty"`
	Progress   CopyProgress `json:"progress,omitzero"`
	Subject    Subject      `json:"subject"`
	Parts      []Part       `json:"parts,omitempty"`    // their ids are those of restic's snapshots
	Manifest   string       `json:"manifest,omitempty"` // id of the restic snapshot that lists the parts
	Stored     int64        `json:"stored,omitempty"`   // bytes that it added to the repository
	Warnings   []string     `json:"warnings,omitempty"`
	Created    time.Time    `json:"created"`
	Taken      time.Time    `json:"taken,omitzero"` // the point in time that it captures

	Node    string `json:"node,omitempty"`    // that runs the backup
	Origin  string `json:"origin,omitempty"`  // its id in the repository, if that is not ID
	Managed bool   `json:"managed,omitempty"` // its repository has a Parent
	// by retention series, if this is the series' newest backup: when its subject was first found
	// deleted
	Orphaned map[string]time.Time `json:"orphaned,omitempty"`
	// the lost, unrestored lineages for which this is the last backup; while there are any, the
	// backup does not expire
	Lost []string `json:"lost,omitempty"`

	Deleted   time.Time `json:"deleted,omitzero"`   // when it left the list; zero while it is listed
	Expired   bool      `json:"expired,omitempty"`  // retention deleted it
	Undeleted time.Time `json:"undeleted,omitzero"` // when it last returned to the list
}
