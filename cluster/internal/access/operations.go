package access

import (
	"maps"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
)

// Level is what an operation requires of its caller: a role, or one of four kinds of caller.
type Level string

// Levels of operations.
const (
	Anonymous     Level = "anonymous"     // no credential
	Authenticated Level = "authenticated" // any user's credential, even without a role
	Node          Level = "node"          // a launcher's certificate, and no user's
	Peer          Level = "peer"          // a controller's certificate, and no user's

	Viewer   = Level(cluster.RoleViewer)
	Member   = Level(cluster.RoleMember)
	Owner    = Level(cluster.RoleOwner)
	Operator = Level(cluster.RoleOperator)
)

// least maps the id of each operation to its level. The HTTP method says nothing about it: exec is
// a GET, and find-names is a POST.
var least = map[string]Level{
	// Instances
	"list-instances":   Viewer,
	"get-instance":     Viewer,
	"list-traces":      Viewer,
	"list-usage":       Viewer,
	"create-instances": Member,
	"plan":             Member,
	"dry-run":          Member,
	"start-instance":   Member,
	"stop-instance":    Member,
	"resize-instance":  Member,
	"label-instance":   Member,
	"delete-instance":  Member,
	"delete-instances": Member,
	"read-logs":        Member, // programs print their passwords
	"read-log":         Member,
	"list-logs":        Viewer,
	"get-log":          Viewer,
	"exec":             Member,
	"exec-detached":    Member,
	"signal-instance":  Member,
	"join-console":     Member,

	// One-off containers
	"attach-instance":   Member,
	"get-image-digests": Member,
	"get-image-tag":     Member,

	// Files and ports of instances
	"copy-from-instance":  Member,
	"copy-to-instance":    Member,
	"sync-volume":         Member,
	"forward-to-instance": Member,
	"forward-to-service":  Member,

	// Explanations. Only operators get the shares of nodes.
	"explain-instance":  Viewer,
	"explain-workloads": Member, // it tells what creating the instances would

	// Search and usage history
	"get-summary":          Viewer,
	"get-survival":         Viewer,
	"get-status":           Viewer,
	"get-history":          Viewer,
	"get-instance-history": Viewer,
	"get-service-history":  Viewer,
	"get-node-history":     Operator,

	// Workloads. Viewers get them redacted, and only operators create public ones.
	"list-workloads":  Viewer,
	"get-workload":    Viewer,
	"create-workload": Member,
	"delete-workload": Member,

	// Snapshots and restores
	"list-snapshots":    Viewer,
	"get-data-snapshot": Viewer,
	"create-snapshot":   Member,
	"delete-snapshot":   Member,
	"list-restores":     Viewer,
	"get-restore":       Viewer,
	"rollback-instance": Member,
	"rollback-volume":   Member,

	// Files in snapshots and backups. File names are as sensitive as their contents.
	"list-snapshot-files": Member,
	"list-backup-files":   Member,
	"copy-from-snapshot":  Member,
	"copy-from-backup":    Member,

	// Moves
	"list-moves":  Viewer,
	"get-move":    Viewer,
	"create-move": Operator,
	"cancel-move": Operator,

	// Conversions are moves that choose no node.
	"convert-volume":    Member,
	"cancel-conversion": Member,

	// Images
	"list-images":    Viewer,
	"get-image":      Viewer,
	"create-image":   Member,
	"upload-image":   Member,
	"download-image": Member, // images hold files and environments
	"update-image":   Member,
	"delete-image":   Member,

	// Volumes
	"list-volumes":  Viewer,
	"get-volume":    Viewer,
	"create-volume": Member,
	"update-volume": Member,
	"attach-volume": Member,
	"detach-volume": Member,
	"delete-volume": Member,

	"get-volume-defaults": Viewer,
	"configure-volume":    Member,

	// Deleted data
	"list-deletions":    Viewer,
	"get-deletion":      Viewer,
	"delete-deletion":   Member,
	"undelete-volume":   Member,
	"undelete-instance": Member,

	// SSH keys
	"list-services":       Viewer,
	"get-service":         Viewer,
	"put-service":         Member,
	"delete-service":      Member,
	"scale-service":       Member,
	"restart-service":     Member,
	"rollback-service":    Member,
	"list-revisions":      Viewer,
	"rollback-service-to": Member,
	"pause-service":       Member,
	"resume-service":      Member,

	"list-jobs":  Viewer,
	"get-job":    Viewer,
	"put-job":    Member,
	"delete-job": Member,
	"start-job":  Member,
	"stop-job":   Member,
	"renew-job":  Member,
	"create-run": Member,

	"list-sources":     Viewer,
	"get-source":       Viewer,
	"get-source-drift": Viewer,
	"get-source-files": Member, // they hold environments
	"put-source":       Member,
	"report-source":    Member,
	"delete-source":    Member,

	"list-source-versions":     Viewer,
	"get-source-version-files": Member,

	"list-secrets":     Viewer,
	"get-secret":       Viewer,
	"list-secret-uses": Viewer,
	"create-secret":    Member,
	"update-secret":    Member,
	"delete-secret":    Member,

	// A member's credential can neither delete backups nor change their retention.
	"list-repositories": Viewer,
	"get-repository":    Viewer,
	"create-repository": Owner,
	"update-repository": Owner,
	"delete-repository": Owner,
	"verify-repository": Member,
	"start-backup":      Member,
	"list-backups":      Viewer,
	"get-backup":        Viewer,
	"delete-backup":     Owner,

	"list-deleted-backups":  Viewer,
	"get-deleted-backup":    Viewer,
	"undelete-backup":       Owner,
	"delete-deleted-backup": Owner,

	// Channels carry the status out of the cluster.
	"list-channels":  Viewer,
	"get-channel":    Viewer,
	"create-channel": Owner,
	"update-channel": Owner,
	"test-channel":   Owner,
	"delete-channel": Owner,

	"list-logins":  Viewer,
	"get-login":    Viewer,
	"create-login": Member,
	"delete-login": Member,

	"list-ssh-keys":  Viewer,
	"get-ssh-key":    Viewer,
	"create-ssh-key": Member,
	"delete-ssh-key": Member,

	// The ingress. Tenants see only its addresses, and only operators grant domains.
	"get-encryption":    Operator,
	"update-encryption": Operator,

	"get-ingress":    Viewer,
	"update-ingress": Operator,
	"list-domains":   Viewer,
	"get-domain":     Viewer,
	"create-domain":  Owner,
	"delete-domain":  Owner,
	"list-routes":    Viewer,
	"get-route":      Viewer,
	"explain-route":  Viewer,
	"set-routes":     Member,
	"list-requests":  Member, // paths may hold tokens

	// Grants of the nodes' directories and devices
	"list-grants":  Viewer,
	"get-grant":    Viewer,
	"probe-grant":  Member,
	"create-grant": Operator,
	"update-grant": Operator,
	"delete-grant": Operator,

	// Security groups
	"list-security-groups":  Viewer,
	"get-security-group":    Viewer,
	"explain-connection":    Viewer,
	"put-security-group":    Member,
	"delete-security-group": Member,
	"attach-security-group": Member,
	"detach-security-group": Member,

	// Networks
	"list-cncis":         Viewer,
	"get-cnci":           Viewer,
	"list-external-ips":  Viewer,
	"get-external-ip":    Viewer,
	"create-external-ip": Member,
	"attach-external-ip": Member,
	"detach-external-ip": Member,
	"delete-external-ip": Member,
	"list-pools":         Viewer,
	"get-pool":           Viewer,
	"create-pool":        Operator,
	"update-pool":        Operator,
	"delete-pool":        Operator,

	// Events
	"watch":               Viewer,
	"list-events":         Viewer,
	"clear-events":        Operator,
	"clear-tenant-events": Operator,

	// The audit log
	"list-audit": Owner,

	// Tenants
	"list-tenants":  Authenticated, // those in which the caller has a role
	"find-names":    Authenticated, // likewise
	"get-tenant":    Viewer,
	"get-quota":     Viewer,
	"create-tenant": Operator,
	"update-tenant": Operator,
	"delete-tenant": Operator,
	"update-quota":  Operator,

	// Users and their credentials
	"create-session":   Anonymous,
	"check-invitation": Anonymous,
	"get-caller":       Authenticated,
	"delete-session":   Authenticated,
	"change-password":  Authenticated,
	"list-users":       Owner,
	"get-user":         Owner,
	"create-user":      Owner,
	"update-user":      Owner,
	"invite-user":      Owner,
	"delete-user":      Owner,
	"list-api-keys":    Owner,
	"get-api-key":      Owner,
	"create-api-key":   Owner,
	"delete-api-key":   Owner,

	// Second factors
	"start-enrolment":       Authenticated,
	"enable-second-factor":  Authenticated,
	"disable-second-factor": Authenticated,
	"renew-recovery-codes":  Authenticated,
	"reset-second-factor":   Owner,

	// The cluster
	"list-certificates":   Operator,
	"get-certificate":     Operator,
	"create-certificate":  Operator,
	"revoke-certificates": Operator,
	"renew-certificate":   Authenticated, // only the caller's own
	"list-nodes":          Operator,
	"get-node":            Operator,
	"evacuate-node":       Operator,
	"restore-node":        Operator,
	"revoke-node":         Operator,
	"delete-node":         Operator,
	"list-controllers":    Operator,
	"get-controller":      Operator,
	"promote-nodes":       Operator,
	"demote-controller":   Operator,
	"list-tokens":         Operator,
	"get-token":           Operator,
	"create-token":        Operator,
	"delete-token":        Operator,
	"get-snapshot":        Operator,
	"settle-store":        Operator,
	"get-settlement":      Operator,
	"join-cluster":        Anonymous, // the body has a token

	// Routes that are not in the OpenAPI document
	"get-openapi":       Authenticated,
	"get-metrics":       Operator, // or Caller.OnlyMetrics
	"join-stream":       Node,
	"read-node-secrets": Node,
	"read-node-login":   Node,
	"read-blob":         Node,
	"get-self":          Node,
	"delete-self":       Node,
	"get-witness":       Node,
	"run-task":          Node,
	"follow-rotation":   Node,
	"rotate-ca":         Peer,
	"get-report":        Peer,
	"read-peer-blob":    Peer,
}

// issuesCredential has the operations whose result works without a log-in, and so without a second
// factor.
var issuesCredential = map[string]bool{"create-api-key": true, "create-certificate": true, "create-token": true, "promote-nodes": true}

// Least returns the level that an operation requires, and whether the operation is known.
func Least(operation string) (Level, bool) {
	level, known := least[operation]
	return level, known
}

// Operations lists the ids of all operations, sorted.
func Operations() []string { return slices.Sorted(maps.Keys(least)) }
