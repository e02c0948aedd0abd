package logview

import (
	"context"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/logmerge"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/lists"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// PrintListed prints logs including those of previous instances; without names, all of them.
// It calls check for each name that has no log, because the name may be misspelt.
func PrintListed(ctx context.Context, c *client.Client, names []string, logs Request, streams terminal.Streams,
	check func(ctx context.Context, c *client.Client, name string) error,
) error {
	var sources []logmerge.Source
	for _, name := range names {
		found, _, err := Named(name)(ctx, c)
		if err == nil && len(found) == 0 {
			err = check(ctx, c, name)
		}
		if err != nil {
			return err
		}
		sources = append(sources, Named(name))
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
	return Merge(ctx, c, sources, logs.Options, streams)
}

const allTenants = "all tenants"

// logOwner says whose logs a client lists, in words that survive a new credential or name.
func logOwner(ctx context.Context, c *client.Client) (string, error) {
	if c.ActsFor() == "" {
		if caller, err := c.Caller(ctx); err != nil || caller.Operator {
			return allTenants, err
		}
	}
	ref, err := nouns.ActingTenant(ctx, c)
	if err != nil {
		return "", err
	}
	tenant, err := c.Tenant(ctx, ref)
	return "tenant " + tenant.ID, err
}

// Named returns the logs of KIND/NAME. A plain NAME matches instances, services and jobs.
func Named(ref string) logmerge.Source {
	kind, name, _ := strings.Cut(ref, "/")
	filters := map[string]client.LogFilter{"project": {Project: name}, "service": {Service: name}, "job": {Job: name}, "instance": {Instance: name}}
	if filter, known := filters[kind]; known && name != "" {
		return logmerge.Listed(filter)
	}
	return func(ctx context.Context, c *client.Client) ([]api.Log, bool, error) {
		all, err := c.ListLogs(ctx, client.LogFilter{})
		return lists.Filter(all, func(l api.Log) bool {
			return ref != "" && slices.Contains([]string{l.Name, l.Instance, l.Service, l.Job}, ref)
		}), false, err
	}
}
