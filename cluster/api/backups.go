package api

import (
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// Watch change types for repositories and backups.
const (
	ChangeRepository = "repository"
	ChangeBackup     = "backup"
)

// Repository is a restic repository for backups. No response contains its password or credentials.
type Repository struct {
	ID       string            `json:"id" doc:"UUID"`
	Name     string            `json:"name"`
	Tenant   string            `json:"tenant" doc:"id of its owner; empty for the whole cluster's"`
	Address  string            `json:"address"`
	Trusted  bool              `json:"trusted,omitempty" doc:"an operator chose its address"`
	Managed  bool              `json:"managed,omitempty" doc:"it is part of the whole cluster's backups, so its tenant can only restore from it"`
	ReadOnly bool              `json:"read_only" doc:"it is attached, and not taken over"`
	State    cluster.CopyState `json:"state" doc:"pending until its backups are listed, then ready"`
	Created  time.Time         `json:"created"`

	Schedule string            `json:"schedule"`
	TimeZone string            `json:"time_zone,omitempty"`
	Keep     cluster.Retention `json:"keep" doc:"empty keeps all backups"`
	Next     time.Time         `json:"next,omitzero" doc:"the next scheduled run"`

	Run       cluster.BackupRun `json:"run,omitzero" doc:"the current or last run"`
	Previous  cluster.BackupRun `json:"previous,omitzero" doc:"the run before it"`
	Succeeded time.Time         `json:"succeeded,omitzero" doc:"the start of the last run that backed up everything"`
	Overdue   bool              `json:"overdue,omitempty" doc:"the schedule called for a complete run, and none has succeeded"`

	Verified    time.Time            `json:"verified,omitzero"`
	VerifiedAll time.Time            `json:"verified_all,omitzero" doc:"when all its data was last verified, and not a sample"`
	Verifying   bool                 `json:"verifying,omitempty" doc:"a requested verification is unfinished"`
	Damage      string               `json:"damage,omitempty" doc:"what verification or a restore found"`
	Progress    cluster.CopyProgress `json:"progress,omitzero" doc:"of its maintenance"`
	Reason      string               `json:"reason" doc:"why its maintenance last failed"`
	Warnings    []string             `json:"warnings,omitempty"`

	Expired map[string]time.Time `json:"expired,omitempty" doc:"of the whole cluster's: when each archive that can still be restored expired, by id"`

	Attention *cluster.Concern `json:"attention,omitempty" doc:"why it needs attention; absent if it does not"`
}

// S3Credentials authenticate to an S3 server.
type S3Credentials struct {
	AccessKeyID     string `json:"access_key_id"`
	SecretAccessKey string `json:"secret_access_key"`
	SessionToken    string `json:"session_token,omitempty"`
	Region          string `json:"region,omitempty"`
}

// RepositorySettings are a repository's mutable settings. Omitted fields are unchanged.
type RepositorySettings struct {
	Password    *string            `json:"password,omitempty" doc:"opens the repository; required for a new one"`
	Credentials *S3Credentials     `json:"credentials,omitempty" doc:"required for a new repository in S3"`
	CA          *string            `json:"ca,omitempty" doc:"PEM certificates to trust beside the system's"`
	Schedule    *string            `json:"schedule,omitempty" doc:"as for jobs; empty backs up only on request"`
	TimeZone    *string            `json:"time_zone,omitempty" doc:"of the schedule, and of the periods of keep; UTC if empty"`
	Keep        *cluster.Retention `json:"keep,omitempty" doc:"empty keeps all backups"`

	Proof string `json:"proof,omitempty" maxLength:"64" doc:"with secrets of the cluster's repository: shows that the caller has the CA key; the ciao command computes it"`
}

// CreateRepository initializes a repository, or attaches an existing one read-only.
type CreateRepository struct {
	Name    string `json:"name" minLength:"1" maxLength:"63"`
	Address string `json:"address" doc:"s3:https://HOST/BUCKET[/PATH]; operators may also name a directory that all nodes mount"`
	Cluster bool   `json:"cluster,omitempty" doc:"back up the whole cluster; needs an operator and a proof"`
	RepositorySettings
}

// UpdateRepository changes a repository. Its address cannot change.
type UpdateRepository struct {
	RepositorySettings
	TakeOver bool `json:"take_over,omitempty" doc:"write to an attached repository, and apply keep to its backups"`
	Purge    bool `json:"purge,omitempty" doc:"erase its deleted backups or expired archives now, and free their space"`
}

// StartBackup requests a backup run. If it names no instances or volumes, the run covers all of
// them.
type StartBackup struct {
	Instances []string `json:"instances,omitempty" maxItems:"32" doc:"names or ids"`
	Volumes   []string `json:"volumes,omitempty" maxItems:"32" doc:"names or ids"`
}

// Backup is a point-in-time copy of an instance's or a volume's data in a repository.
type Backup struct {
	ID             string               `json:"id" doc:"UUID"`
	Name           string               `json:"name"`
	Tenant         string               `json:"tenant" doc:"id of its owner"`
	Repository     string               `json:"repository" doc:"id"`
	RepositoryName string               `json:"repository_name"`
	Address        string               `json:"address" doc:"of its repository"`
	Managed        bool                 `json:"managed,omitempty" doc:"it is part of the whole cluster's backups, and cannot be deleted"`
	Run            uint64               `json:"run,omitempty" doc:"number of the repository's run that made it"`
	State          cluster.CopyState    `json:"state" doc:"pending, running, ready, failed, lost, deleted or deleting"`
	Reason         string               `json:"reason" doc:"why it waits, has failed, or may not be restorable"`
	Progress       cluster.CopyProgress `json:"progress,omitzero"`
	SubjectKind    string               `json:"subject_kind" doc:"instance or volume"`
	SubjectID      string               `json:"subject_id"`
	SubjectName    string               `json:"subject_name"`
	Parts          []cluster.Part       `json:"parts" doc:"their ids are those of restic's snapshots"`
	Manifest       string               `json:"manifest,omitempty" doc:"id of the restic snapshot that lists the parts"`
	Stored         int64                `json:"stored" doc:"bytes that it added to the repository; 0 if unknown"`
	Warnings       []string             `json:"warnings,omitempty"`
	Created        time.Time            `json:"created"`
	Taken          time.Time            `json:"taken,omitzero" doc:"the instant whose data it has"`
	Kept           string               `json:"kept,omitempty" doc:"why retention does not apply to it"`
	Deleted        time.Time            `json:"deleted,omitzero" doc:"when it was deleted, or expired"`
	Expires        time.Time            `json:"expires,omitzero" doc:"when a deleted one is due to be erased"`
}
