package cli

import (
	"context"
	"path"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/logmerge"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// printListedLogs prints logs including those of previous instances; without names, all of them.
func printListedLogs(ctx context.Context, c *client.Client, names []string, logs logRequest, streams terminal.Streams) error {
	var sources []logmerge.Source
	for _, name := range names {
		if err := checkLogName(ctx, c, name); err != nil {
			return err
		}
		sources = append(sources, namedLogs(name))
	}
	if len(names) == 0 {
		sources, names = []logmerge.Source{logmerge.Listed(client.LogFilter{})}, []string{"all logs"}
	}
	owner, err := logOwner(ctx, c)
	if err != nil {
		return err
	}
	if logs.Tenants = owner == allTenants; logs.cursorFile != "" {
		selection := strings.Join(slices.Sorted(slices.Values(names)), " ") + " of " + owner
		if logs.Cursor, err = logmerge.OpenCursorFile(logs.cursorFile, selection); err != nil {
			return err
		}
		defer logs.Cursor.Close()
	}
	return mergeLogs(ctx, c, sources, logs.Options, streams)
}

const allTenants = "all tenants"

// logOwner says whose logs a client lists, in words that survive a new credential or name.
func logOwner(ctx context.Context, c *client.Client) (string, error) {
	if c.ActsFor() == "" {
		if caller, err := c.Caller(ctx); err != nil || caller.Operator {
			return allTenants, err
		}
	}
	ref, err := actingTenant(ctx, c, nil)
	if err != nil {
		return "", err
	}
	tenant, err := c.Tenant(ctx, ref)
	return "tenant " + tenant.ID, err
}

// namedLogs returns the logs of KIND/NAME. A plain NAME matches instances, services and jobs.
func namedLogs(ref string) logmerge.Source {
	kind, name, _ := strings.Cut(ref, "/")
	filters := map[string]client.LogFilter{"project": {Project: name}, "service": {Service: name}, "job": {Job: name}, "instance": {Instance: name}}
	if filter, known := filters[kind]; known && name != "" {
		return logmerge.Listed(filter)
	}
	return func(ctx context.Context, c *client.Client) ([]api.Log, bool, error) {
		all, err := c.ListLogs(ctx, client.LogFilter{})
		return where(all, func(l api.Log) bool {
			return ref != "" && slices.Contains([]string{l.Name, l.Instance, l.Service, l.Job}, ref)
		}), false, err
	}
}

// checkLogName refuses a name that neither has a log nor exists, because it is probably misspelt.
func checkLogName(ctx context.Context, c *client.Client, ref string) error {
	if found, _, err := namedLogs(ref)(ctx, c); err != nil || len(found) > 0 {
		return err
	}
	if name, ok := strings.CutPrefix(ref, "project/"); ok {
		_, err := nouns.Projects.Get(c, ctx, name)
		return err
	}
	found, err := targets{jobs: true}.find(ctx, c, ref)
	if err == nil && found.instance == nil && cluster.ValidID(path.Base(ref)) {
		return terminal.Usage("previous instances are found by the name of their service or job; give that instead of the id %s", ref)
	}
	return err
}
