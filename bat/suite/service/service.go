// Package service tests services from manifests to the balancer.
package service

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

// Suite lists the tests.
func Suite() bat.Suite {
	return bat.Suite{Name: "service", Summary: "services, their balancer and their updates", Tests: []bat.Test{
		{
			Name:        "Balancing",
			Summary:     "A service's name leads to all its instances, and only within its tenant.",
			Description: "Two tenants apply manifests with a service of the same name. A client of each sends requests to that name.",
			Expected:    "Each instance of the tenant's own service answers, and none of the other's. Applying the manifest again changes nothing.",
			Run:         balancing,
		},
		{
			Name:        "Update",
			Summary:     "A client loses no request during an update, or while a broken version rolls back.",
			Description: "A client sends requests all the time, while `ciao apply` rolls out a second version, and then one that never passes its health check.",
			Expected:    "The first apply succeeds, and the second fails and reports the rollback. Every request is answered, and the last ones by the second version.",
			Run:         update,
		},
	}}
}

// server answers with a text and its instance's name. On SIGTERM, it finishes open requests.
const server = `mkdir -p /tmp/www; echo "%s $(hostname)" > /tmp/www/index.html
trap 'sleep 0.2; exit 0' TERM; httpd -f -p 8080 -h /tmp/www & wait`

// apply applies a manifest with the service web, and waits for its update.
func apply(ctx context.Context, t *bat.T, tenant *bat.Tenant, script string, count int, update cluster.UpdatePolicy) bat.Said {
	web := t.Cluster.Container("web", script)
	web.Requirements.VCPUs, web.Drain, web.Health = bat.ProbeVCPUs, cluster.StartFirst, t.Cluster.Health(cluster.Health{Port: 8080, Path: "/"})
	manifest, err := json.Marshal(map[string]any{
		"name":      "shop",
		"workloads": []any{web},
		"services":  []any{map[string]any{"name": "web", "workload": "web", "count": count, "update": t.Cluster.QuickUpdate(update)}},
	})
	t.Need(err, "write the manifest")
	return t.Ciao(ctx, tenant.ID, "apply", "--wait", "-f", t.File(t.Name("manifest")+".json", manifest))
}

// client starts a container to send requests from. That also gives the tenant the tests' image.
func client(ctx context.Context, t *bat.T, tenant *bat.Tenant) api.Instance {
	workload := t.Cluster.Sleeper("client")
	workload.Requirements.VCPUs = bat.ProbeVCPUs
	return tenant.Launch(ctx, workload, "client")
}

func balancing(ctx context.Context, t *bat.T) {
	deploy := func(colour string, count int, want string) func() {
		tenant := t.Tenant(ctx)
		return func() {
			asker := client(ctx, t, tenant)
			apply(ctx, t, tenant, fmt.Sprintf(server, colour), count, cluster.UpdatePolicy{}).Works(t, "apply")
			tenant.Inside(ctx, asker, bat.Step{
				Name:   "the answers come from " + want,
				Script: fmt.Sprintf(`all() { [ "$(for n in $(seq 20); do wget -qO- http://web:8080/; done | sort -u | xargs)" = %q ]; }; within 5 all`, want),
			})
			if again := apply(ctx, t, tenant, fmt.Sprintf(server, colour), count, cluster.UpdatePolicy{}).Works(t, "apply again"); strings.Count(again.Out, "unchanged") != 2 {
				t.Errorf("the second apply changed something:\n%s", again.Out)
			}
		}
	}
	t.Together(deploy("blue", 2, "blue web-1 blue web-2"), deploy("green", 1, "green web-1"))
}

// requests writes each answer, or why there was none, into /tmp/answers until /tmp/stop exists.
const requests = `(until [ -e /tmp/stop ]; do timeout $((5 * patience)) wget -qO- http://web:8080/ || echo "lost: exit code $?"; sleep 0.05; done; touch /tmp/stopped) >/tmp/answers 2>&1 </dev/null &`

func update(ctx context.Context, t *bat.T) {
	tenant := t.Tenant(ctx)
	asker := client(ctx, t, tenant)
	shell := func(script string) string {
		said, err := tenant.Shell(ctx, asker, script)
		t.Need(err, "execute a shell in the client")
		return said.Works(t, script).Out
	}
	apply(ctx, t, tenant, fmt.Sprintf(server, "v1"), 2, cluster.UpdatePolicy{}).Works(t, "apply the first version")
	shell(requests + "\nwithin 10 test -s /tmp/answers")
	apply(ctx, t, tenant, fmt.Sprintf(server, "v2"), 2, cluster.UpdatePolicy{}).Works(t, "apply the second version")

	broken := apply(ctx, t, tenant, "trap 'exit 0' TERM; sleep 3600 & wait", 2, cluster.UpdatePolicy{Deadline: cluster.Duration(3 * time.Second)})
	if broken.Code != 4 || !strings.Contains(broken.Err, "was rolled back") {
		t.Errorf("applying a broken version: exit code %d, expected 4 and a rollback: %s", broken.Code, broken.Err)
	}

	answers := strings.Split(strings.TrimSpace(shell("touch /tmp/stop; within 10 test -e /tmp/stopped; cat /tmp/answers")), "\n")
	for n, answer := range answers {
		if !strings.HasPrefix(answer, "v1 web-") && !strings.HasPrefix(answer, "v2 web-") {
			t.Fatalf("request %d of %d was lost: %s", n+1, len(answers), answer)
		}
	}
	if first, last := answers[0], answers[len(answers)-1]; !strings.HasPrefix(first, "v1") || !strings.HasPrefix(last, "v2") {
		t.Errorf("the first answer is %q and the last %q, expected v1 and v2", first, last)
	}
	t.Logf("all %d requests were answered", len(answers))
}
