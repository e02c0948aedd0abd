package cli

import (
	"context"
	"fmt"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/cli/internal/display"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/logmerge"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// printRequests prints the newest requests of a service's routes.
func printRequests(ctx context.Context, c *client.Client, names []string, logs client.Logs, streams terminal.Streams) error {
	if len(names) != 1 {
		return terminal.Usage("--requests takes one service; name only that")
	}
	service, err := c.Service(ctx, strings.TrimPrefix(names[0], "service/"))
	switch {
	case err != nil:
		return err
	case len(service.Routes) == 0:
		return fmt.Errorf("%w: service %s has no routes, so the ingress sends it no requests; give it a host", cluster.ErrConflict, service.Name)
	}
	return logmerge.Requests(ctx, c, service.ID, logs, streams.Out, func(nodes []string) {
		display.Tell(streams.Err, "warning: these ingress nodes did not answer: %s", terminal.Printable(strings.Join(nodes, ", ")))
	})
}
