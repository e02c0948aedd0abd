package logmerge

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/wait"
)

// maxRequests is the most that the API returns.
const maxRequests = 1000

// Requests writes the newest requests of a service's routes, and follows them by polling. It calls
// unanswered when the set of ingress nodes that do not answer changes, unless it becomes empty.
func Requests(ctx context.Context, c *client.Client, service string, logs client.Logs, out io.Writer, unanswered func(nodes []string)) error {
	var missing []string
	for seen := map[cluster.RequestRecord]bool{}; ; logs.Tail = -1 {
		answer, err := c.Requests(ctx, service, maxRequests)
		if err != nil {
			return err
		}
		if len(answer.Missing) > 0 && !slices.Equal(missing, answer.Missing) {
			unanswered(answer.Missing)
		}
		missing = answer.Missing
		previous := seen
		if len(missing) == 0 || len(seen) > 100*maxRequests { // a missing node's requests may come again
			seen = map[cluster.RequestRecord]bool{}
		}
		for n, r := range answer.Items {
			r.Time = r.Time.UTC() // a map key compares zones by their address
			if !previous[r] && !r.Time.Before(logs.Since) && (logs.Tail < 0 || len(answer.Items)-n <= logs.Tail) {
				if _, err := fmt.Fprintln(out, nouns.RequestLine(r)); err != nil {
					return err
				}
			}
			seen[r] = true
		}
		if !logs.Follow {
			return nil
		}
		if err := wait.Sleep(ctx, time.Second); err != nil {
			return err
		}
	}
}
