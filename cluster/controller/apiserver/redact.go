package apiserver

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

// restricted reports whether the response to a call must leave out what may hold passwords.
func restricted(ctx context.Context) bool {
	c := callOf(ctx)
	return !c.caller.RoleIn(c.scope).Includes(cluster.RoleMember)
}

// redactBody is the huma.Transformer that redacts responses to viewers.
func redactBody(ctx huma.Context, _ string, body any) (any, error) {
	return redactFor(ctx.Context(), body), nil
}

// redactFor returns a value of package api as the caller may see it. It does not modify the value,
// whose slices may be the store's.
func redactFor(ctx context.Context, value any) any {
	switch value := value.(type) {
	case api.Grant:
		return redactGrant(ctx, value)
	case api.List[api.Grant]:
		return redactList(value, func(g api.Grant) api.Grant { return redactGrant(ctx, g) })
	case api.Move:
		return redactMove(ctx, value)
	case api.List[api.Move]:
		return redactList(value, func(m api.Move) api.Move { return redactMove(ctx, m) })
	}
	if !restricted(ctx) {
		return value
	}
	switch value := value.(type) {
	case api.Workload:
		return redactWorkload(value)
	case api.Instance:
		return redactInstance(value)
	case api.InstanceExplanation:
		value.Instance = redactInstance(value.Instance)
		if value.CheckOutput != "" {
			value.CheckOutput = api.Hidden
		}
		return value
	case api.Status:
		return redactStatus(value)
	case api.Event:
		return redactEvent(value)
	case api.Snapshot:
		return redactSnapshot(value)
	case api.List[api.Snapshot]:
		return redactList(value, redactSnapshot)
	case api.Restore:
		return redactRestore(value)
	case api.List[api.Restore]:
		return redactList(value, redactRestore)
	case api.Repository:
		return redactRepository(value)
	case api.List[api.Repository]:
		return redactList(value, redactRepository)
	case api.Backup:
		return redactBackup(value)
	case api.List[api.Backup]:
		return redactList(value, redactBackup)
	case api.Channel:
		return redactChannel(value)
	case api.List[api.Channel]:
		return redactList(value, redactChannel)
	case api.Job:
		return redactJob(value)
	case api.List[api.Job]:
		return redactList(value, redactJob)
	case api.List[api.Workload]:
		return redactList(value, redactWorkload)
	case api.List[api.Instance]:
		return redactList(value, redactInstance)
	case api.Service:
		return redactService(value)
	case api.List[api.Service]:
		return redactList(value, redactService)
	case api.Route:
		return redactRoute(value)
	case api.List[api.Route]:
		return redactList(value, redactRoute)
	case api.RouteExplanation:
		return redactRouteExplanation(value)
	case api.List[api.ServiceRevision]:
		return redactList(value, redactRevision)
	case api.List[api.Event]:
		return redactList(value, redactEvent)
	}
	return value
}

func redactList[T any](all api.List[T], redact func(T) T) api.List[T] {
	all.Items = each(all.Items, redact)
	return all
}

func redactWorkload(w api.Workload) api.Workload {
	w.Entrypoint, w.Command, w.Environment, w.CloudInit = []string{}, []string{}, map[string]string{}, ""
	if w.Health != nil {
		health := *w.Health
		if health.Path, _, _ = strings.Cut(health.Path, "?"); len(health.Command) > 0 {
			health.Command = []string{api.Hidden}
		}
		health.Headers = maps.Clone(health.Headers)
		for name := range health.Headers {
			health.Headers[name] = api.Hidden
		}
		w.Health = &health
	}
	if w.Snapshot != nil {
		options := *w.Snapshot
		for _, hook := range []*[]string{&options.Before, &options.After} {
			if len(*hook) > 0 {
				*hook = []string{api.Hidden}
			}
		}
		w.Snapshot = &options
	}
	w.Files = nil
	w.Redacted = true
	return w
}

// summarized returns the summary in place of a text that may quote a program or a workload, and
// marks the omission. The text is never parsed, because runtimes can put anything into an error.
func summarized(text, summary string) string {
	if text == "" || text == summary {
		return text
	}
	return strings.TrimSpace(summary + " " + api.Hidden)
}

// hidden replaces a text that has no summary.
func hidden(text string) string { return summarized(text, "") }

// summaryOf returns what viewers may know of an instance's reason.
func summaryOf(i cluster.Instance) string {
	switch {
	case i.Reason == "":
		return ""
	case i.Cause == cluster.CauseArchitecture:
		return "its image is for another architecture"
	case i.Cause.OfPull():
		return "cannot pull its image"
	case i.Cause == cluster.CauseGrant:
		return "a granted directory or device is not available"
	}
	return cmp.Or(i.Summary, exitSummary(i.ExitCode))
}

func exitSummary(code *int) string {
	if code == nil {
		return ""
	}
	return "exited with code " + strconv.Itoa(*code)
}

func redactInstance(i api.Instance) api.Instance {
	concern, reason := redactConcern(i.Attention), summarized(i.Reason, i.Summary)
	if concern != nil && i.Attention.Detail == i.Reason {
		concern.Detail = reason
	}
	i.Reason, i.Attention = reason, concern
	i.Redacted = len(i.Environment)+len(i.SSHKeys)+len(i.SSHKeyNames) > 0
	i.Environment, i.SSHKeys, i.SSHKeyNames = nil, nil, nil
	i.Refusals = each(i.Refusals, func(r cluster.Refusal) cluster.Refusal {
		r.Reason = hidden(r.Reason)
		return r
	})
	return i
}

// openEvents are the kinds of a tenant's events whose messages never quote a program or a workload.
// Of all other kinds, including new ones, viewers see only the summary.
var openEvents = strings.Fields(`
	Created Placed Started Returned Ready Unready Deleted Replacing Replaced
	FailedOver InstanceKept Resized QuotaRefused WorkloadDeleted ImageDeleted
	Moved MovedBack MoveDone MoveCancelled FoundMoved
	ServiceCreated ServiceScaled ServiceUpdating ServiceUpdated ServiceResumed ServiceRolledBack
	ServiceBlocked ServiceDeleted PortsKept NotPublished AliasesUnresolved
	RunStarted RunStopped RunSucceeded ScheduleRewound JobAbandoned JobDeleted
	VolumeAttached VolumeNotAttached VolumeDetached VolumeNotDetached VolumeGrown VolumeFailed
	VolumeLost VolumeRecovered VolumeDeleted DataKept DataPurged DataDiscarded DataLost StartedEmpty
	SnapshotTaken SnapshotLost SnapshotRecovered SnapshotDeleted Restoring Restored
	RepositoryCreated RepositoryUpdated RepositoryVerified RepositoryFailing RepositoryDamaged
	RepositoryTakenOver RepositoryYielded RepositoryDeleted
	BackupSucceeded BackupsUnreadable BackupsVanished
	BackupDeleted BackupUndeleted BackupsExpired BackupsPurged
	Mapped MappingFailed Unmapped UnmappingFailed DomainActive HostReserved HostCertificateIssued
	GatewayLost GatewayRestored StandInCreated StandInPromoted StandInRemoved
	SecurityGroupCreated SecurityGroupChanged SecurityGroupAttached SecurityGroupDetached
	SecurityGroupDeleted SecurityGroupsUnenforced GrantCreated GrantChanged GrantDeleted
	SecretCreated SecretRotated SecretDeleted LoginCreated LoginReplaced
	CertificateIssued CertificateRevoked`)

func redactEvent(e api.Event) api.Event {
	if !slices.Contains(openEvents, e.Reason) {
		e.Message = summarized(e.Message, e.Summary)
	}
	return e
}
