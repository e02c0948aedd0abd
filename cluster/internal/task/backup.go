package task

import (
	"net/netip"
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// Repository holds everything that a node needs to open a restic repository.
type Repository struct {
	// ID is the id of the cluster.Repository. A task treats a conflicting lock from another task
	// with the same ID as stale, so never run Forget, Prune or VerifyPercent concurrently with
	// another writing task.
	ID       string `json:"id,omitempty"`
	Address  string `json:"address"`
	Trusted  bool   `json:"trusted,omitempty"`   // see cluster.Repository
	ReadOnly bool   `json:"read_only,omitempty"` // write nothing, not even a lock
	Access   Access `json:"access"`
	// addresses of the cluster's machines, which an untrusted Address must not resolve to; set by
	// the Runner
	Machines []netip.Addr `json:"machines,omitempty"`
}

// Access is the secret part of a repository.
type Access struct {
	Password        string `json:"password"`
	AccessKeyID     string `json:"access_key_id,omitempty"`
	SecretAccessKey string `json:"secret_access_key,omitempty"`
	SessionToken    string `json:"session_token,omitempty"`
	Region          string `json:"region,omitempty"`
	CA              string `json:"ca,omitempty"` // PEM certificates to trust in addition to the system's
}

// Damaged describes a repository in which verification has found damage.
const Damaged = "data in the repository is missing or corrupt; `restic check --read-data` names it"

// ManifestVersion is the version of the format of backups (docs/develop/formats.md).
const ManifestVersion = 1

// Manifest describes a backup in its repository. It is written last, so a backup without one is
// incomplete. A manifest that is read back is untrusted input: validate it like a request.
type Manifest struct {
	Version int             `json:"version"`
	ID      string          `json:"id"` // of the cluster.Backup
	Name    string          `json:"name"`
	Subject cluster.Subject `json:"subject"`
	Parts   []cluster.Part  `json:"parts"`
	Taken   time.Time       `json:"taken"`
	// see cluster.BackupRun
	Scheduled bool `json:"scheduled,omitempty"`
	// see cluster.Repository
	Claimed time.Time `json:"claimed,omitzero"`
	// id of the restic snapshot that holds the manifest; set only when it is read
	Snapshot string `json:"snapshot,omitempty"`
}

// Backup stores a capture in a repository. The node adds Parts and Taken to the manifest.
type Backup struct {
	Repository Repository `json:"repository"`
	Capture    Capture    `json:"capture"`
	Manifest   Manifest   `json:"manifest"`
}

// Maintain performs repository maintenance, in the order of its fields. If none is set, it only
// opens the repository.
type Maintain struct {
	Repository Repository `json:"repository"`
	// Init creates the repository if its address is reachable and holds none.
	Init bool `json:"init,omitempty"`
	// Forget removes the backups with these ids: first their manifests, then their parts.
	Forget []string `json:"forget,omitempty"`
	// Prune removes parts without a manifest, and frees unused space. No backup may be running.
	Prune bool `json:"prune,omitempty"`
	// VerifyPercent checks the repository's structure, and reads this percentage of its data.
	VerifyPercent int `json:"verify_percent,omitempty"`
	// Expect names restic snapshots. The result lists those that the repository lacks.
	Expect []string `json:"expect,omitempty"`
	// List returns the newest manifest of each backup. Only ID and Snapshot are set for damaged or
	// unparsable manifests, and for those in Known, which are not read.
	List  bool     `json:"list,omitempty"`
	Known []string `json:"known,omitempty"`
}

// Probe fails with cluster.ErrNotFound unless a file exists. It tests that a node has a mount.
type Probe struct {
	Path string `json:"path"`
}
