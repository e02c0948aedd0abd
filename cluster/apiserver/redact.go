package apiserver

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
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

func redactInstance(i api.Instance) api.Instance {
	i.Reason, i.Attention = redactReason(i.Reason), redactConcern(i.Attention)
	i.Refusals = each(i.Refusals, func(r cluster.Refusal) cluster.Refusal {
		r.Reason = redactReason(r.Reason)
		return r
	})
	return i
}

// harmlessEvents are the events of instances whose text after a colon is not the instance's reason.
var harmlessEvents = []string{"Placed", "Impaired", "Unready", "Ready", "VolumeNotAttached", "VolumeNotDetached", "MappingFailed", "UnmappingFailed", "GatewayLost", "StandInRemoved"}

func redactEvent(e api.Event) api.Event {
	quotesHook := e.Reason == "SnapshotFailed" || e.Reason == "RestoreFailed"
	if e.Instance == "" && !quotesHook || slices.Contains(harmlessEvents, e.Reason) {
		return e
	}
	if what, reason, found := strings.Cut(e.Message, ": "); found {
		e.Message = what + ": " + redactReason(reason)
	}
	return e
}

// harmlessReason matches the beginnings of reasons that are known to quote neither a workload nor a
// program's output. It is an allow list, because runtimes can put anything into their errors.
var harmlessReason = lazyregexp.New(`^(?:` + strings.Join([]string{
	`(?:no node |node \S+ (?:has|is) |the version of node |its CNCI |it has no (?:CNCI|gateway or DNS)|the agent of its CNCI ).*`,
	`waits (?:for|until) [^:]*`,
	`(?:retrying; last attempt: )?(?:[a-z]+: )?image \S+: .*`,
	`(?:exited with code|ended by signal) \d+(?:; a child process was killed [a-z ]+)?(?:; starts again [a-z0-9. ]+)?`,
	`(?:out of memory: |killed after the grace time |it hit its process limit |it ended|the guest|the machine |the Docker Engine or |its shim |QEMU (?:was|and|reported) )[^:]*`,
}, "|") + `)`)

// redactReason keeps the harmless beginning of an instance's reason, and marks what it cuts.
func redactReason(reason string) string {
	kept, _, _ := strings.Cut(reason, "; the last node said: ")
	switch kept = harmlessReason.FindString(kept); kept {
	case reason:
		return reason
	case "":
		return api.Hidden
	}
	return kept + " " + api.Hidden
}
