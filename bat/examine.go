package bat

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// Limits on the diagnostics that are attached to a failed test.
const (
	lastEvents   = 50
	maxConsoles  = 4 // for each tenant
	consoleLines = 30
)

// examine collects diagnostics after a failure, before the cleanups. A part that cannot be read
// holds the error instead.
func (c *Cluster) examine(ctx context.Context, t *T) []Artefact {
	t.mu.Lock()
	tenants := append([]string(nil), t.tenants...)
	t.mu.Unlock()
	artefacts := []Artefact{{"nodes", table(c.Operator.Nodes(ctx, ""))}, {"events", c.events(ctx)}}
	logs := c.logs(ctx) // before the consoles, which can time out
	for _, id := range tenants {
		acting := c.Operator.ForTenant(id)
		instances, err := acting.Instances(ctx, client.InstanceFilter{})
		artefacts = append(artefacts,
			Artefact{"instances of " + id, table(instances, err)},
			Artefact{"CNCIs of " + id, table(acting.CNCIs(ctx))})
		artefacts = append(artefacts, consoles(ctx, acting, instances)...)
	}
	return append(artefacts, logs...)
}

// consoles returns the end of the console of the first few VMs. A guest that hangs or crashes
// while it boots leaves no other trace.
func consoles(ctx context.Context, acting *client.Client, instances []api.Instance) (artefacts []Artefact) {
	for _, instance := range instances {
		if instance.Kind != cluster.KindVM || len(artefacts) == maxConsoles {
			continue
		}
		var text strings.Builder
		if err := acting.Logs(ctx, instance.ID, client.Logs{Tail: consoleLines}, &text); err != nil {
			text.WriteString(err.Error())
		}
		artefacts = append(artefacts, Artefact{"console of " + instance.Name, terminal.Escape(text.String())})
	}
	return artefacts
}

func (c *Cluster) events(ctx context.Context) string {
	events, err := c.Operator.Events(ctx, client.EventFilter{})
	if err != nil {
		return err.Error()
	}
	// Reports get published, so they must not contain other tenants' events.
	events = slices.DeleteFunc(events, func(e api.Event) bool { return e.Tenant != "" && !c.Owns(e.Tenant) })
	var text strings.Builder
	for _, event := range events[max(0, len(events)-lastEvents):] {
		fmt.Fprintf(&text, "%s %-7s %-20s %s\n", event.Time.Format("15:04:05.000"), event.Severity, event.Reason, event.Message)
	}
	return text.String()
}

// table is one line of JSON for each item.
func table[T any](items []T, err error) string {
	if err != nil {
		return err.Error()
	}
	var text strings.Builder
	for _, item := range items {
		line, err := json.Marshal(item)
		if err != nil {
			return err.Error()
		}
		fmt.Fprintf(&text, "%s\n", line)
	}
	return text.String()
}
