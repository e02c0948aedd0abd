package workload

import (
	"context"
	"encoding/json"
	"strings"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/cluster/api"
)

func explain(ctx context.Context, t *bat.T) {
	tenant, node := t.Tenant(ctx), t.ReadyNode(ctx)
	pinned, nowhere := t.Cluster.Sleeper("pinned"), t.Cluster.Sleeper("nowhere")
	pinned.Requirements.Node, nowhere.Requirements.Hostname = node.ID, "no-such-host"
	tenant.Workload(ctx, pinned)
	tenant.Workload(ctx, nowhere)

	var forecast api.List[api.WorkloadExplanation]
	answer := t.Ciao(ctx, tenant.ID, "explain", "workload", "pinned", "nowhere", "-o", "json")
	if answer.Code != 7 {
		t.Fatalf("explain the workloads: exit code %d, expected 7: %s", answer.Code, answer.Err)
	}
	t.Need(json.Unmarshal([]byte(answer.Out), &forecast), "explain the workloads: the output is not JSON: %s", answer.Out)
	if len(forecast.Items) != 2 || !forecast.Items[0].Fits || forecast.Items[1].Placement == nil {
		t.Fatalf("expected two explanations, of which the first fits: %+v", forecast.Items)
	}
	if p := forecast.Items[0].Placement; p.Nodes[0].Node != node.ID || len(p.Shares) != 1 {
		t.Errorf("pinned: expected node %s and its share: %+v", node.ID, p)
	}
	if e := forecast.Items[1]; e.Fits || !strings.Contains(e.Placement.Refusal, "host name") {
		t.Errorf("nowhere: expected a refusal that mentions the host name: %+v", e.Placement)
	}

	created := tenant.Create(ctx, api.CreateInstances{Workload: "pinned", Name: "web"})
	tenant.Await(ctx, created, bat.LaunchTime, func(i api.Instance, _ bool) (bool, error) { return i.Node != "", nil })
	said := t.Ciao(ctx, tenant.ID, "explain", "instance", "web").Works(t, "explain the instance").Out
	for _, want := range []string{"web is on " + node.Hostname, string(forecast.Items[0].Placement.Policy), "allocated now"} {
		if !strings.Contains(said, want) {
			t.Errorf("the explanation does not say %q: %s", want, said)
		}
	}
}
