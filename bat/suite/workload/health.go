package workload

import (
	"context"
	"strings"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
)

func health(ctx context.Context, t *bat.T) {
	tenant := t.Tenant(ctx)
	const server = "echo ok >/tmp/ok; httpd -f -p 8080 -h /tmp & echo $! >/tmp/pid; exec sleep 86400"
	check := func(name string, h cluster.Health, breaks, reason string) func() {
		return func() {
			workload := t.Recipe(name, server)
			h.Interval, h.Retries, h.StartPeriod = cluster.MinHealthInterval, 1, cluster.Duration(t.Cluster.Scale(bat.LaunchTime))
			workload.Health = t.Cluster.Health(h)
			ready := tenant.Await(ctx, []api.Instance{tenant.Launch(ctx, workload, name)}, bat.LaunchTime, client.Ready)
			_, err := tenant.Shell(ctx, ready[0], breaks)
			t.Need(err, "break %s", name)
			tenant.Await(ctx, ready, bat.LaunchTime, func(i api.Instance, _ bool) (bool, error) {
				return !i.Ready && strings.Contains(i.Unready, reason), nil
			})
		}
	}
	t.Together(
		check("tcp", cluster.Health{Port: 8080}, "kill $(cat /tmp/pid)", "refuses connections"),
		check("http", cluster.Health{Port: 8080, Path: "/ok"}, "rm /tmp/ok", "status 404"),
		check("command", cluster.Health{Command: []string{"cat", "/tmp/ok"}}, "rm /tmp/ok", "exits with code 1"),
	)
}
