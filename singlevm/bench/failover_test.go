package bench

import (
	"context"
	"net/http"
	"os/exec"
	"slices"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/bat/outside"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/node/driver/container"
	"github.com/ciaocloud/ciao/internal/wait"
)

// floatingAddress is a free address of singlevm's underlay.
const floatingAddress = "198.51.100.10"

// BenchmarkFailover pulls the plug of the node that has a tenant's CNCI, the ingress's floating
// address and one of the three instances of a service. It times, from then on: names and egress,
// that address, the balancer without that instance, and the restored count. The first three are
// seen up to a second late.
func BenchmarkFailover(b *testing.B) {
	m := newMachine(b)
	var took medians
	for b.Loop() {
		m.run(m.program("singlevm"), "setup", "--nodes", "3")
		m.failOver(&took)
		m.singlevm("cleanup")
	}
	took.add("floating-x-of-names", took.of("floating-s")/took.of("names-egress-s"))
	took.report(b)
}

// awaitFloatingAddress returns when a proxy answers there within a second, or the context ends.
func awaitFloatingAddress(ctx context.Context) {
	visitor := http.Client{Timeout: time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	for ; ctx.Err() == nil; wait.Sleep(ctx, 100*time.Millisecond) {
		if response, err := visitor.Get("http://" + floatingAddress); err == nil {
			response.Body.Close()
			return
		}
	}
}

func (m *machine) failOver(took *medians) {
	ctx, cancel := context.WithTimeout(context.Background(), commandLimit)
	defer cancel()
	need := func(err error) {
		m.Helper()
		if err != nil {
			m.Fatal(err)
		}
	}
	away, err := outside.New()
	need(err)
	defer func() { need(away.Close()) }()
	operator := m.operator()
	c := operator.ForTenant("blue")
	web := api.CreateWorkload{
		Name: "failover", Kind: cluster.KindContainer, Image: recipe.Image, Pull: cluster.PullNever,
		Command:      []string{"sh", "-c", "hostname >/tmp/index.html; exec httpd -f -h /tmp"},
		Requirements: api.Requirements{VCPUs: 0.1, MemoryMiB: 64, Placement: cluster.PlaceRoundRobin},
	}
	web.Health = &cluster.Health{Port: 80}
	_, err = c.PutService(ctx, "web", api.PutService{Workload: web.Name, Recipe: &web, Count: new(3)})
	need(err)

	begun, dead := time.Now(), ""
	until := func(what string, holds func() bool) float64 {
		m.Helper()
		for !holds() {
			if wait.Sleep(ctx, 50*time.Millisecond) != nil {
				m.Fatalf("timed out waiting for %s", what)
			}
		}
		m.Logf("%s: %v", what, time.Since(begun))
		return time.Since(begun).Seconds()
	}
	var ready []api.Instance
	threeReady := func() bool {
		all, err := c.Instances(ctx, client.InstanceFilter{Service: "web"})
		need(err)
		ready = slices.DeleteFunc(all, func(i api.Instance) bool { return !i.Ready || i.Node == dead })
		return len(ready) == 3
	}
	until("the service", threeReady)
	cncis, err := c.CNCIs(ctx)
	need(err)
	dead = cncis[0].Node
	if threeReady(); len(ready) != 2 {
		m.Fatalf("%d of the service's instances are on the CNCI's node, want 1", 3-len(ready))
	}
	node, err := operator.Node(ctx, dead)
	need(err)
	from := container.Name(ready[0].Node, ready[0].ID)
	// fetches returns when all URLs in a row have answered within a second each
	fetches := func(urls ...string) func() bool {
		script := `all() { for url; do timeout 1 wget -q -O /dev/null "$url" || return; done; }
			until all "$@"; do sleep 0.1; done`
		args := append([]string{"exec", from, "sh", "-c", script, "sh"}, urls...)
		return func() bool { return exec.CommandContext(ctx, "docker", args...).Run() == nil }
	}
	names := fetches("http://"+ready[1].Name+"/", away.Ways[0].URL())
	// with one dead backend of three, at most one such row in 3,000 succeeds
	balanced := fetches(slices.Repeat([]string{"http://web/"}, 20)...)
	until("names, egress and the balancer", func() bool { return names() && balanced() })
	// the first node of the ingress gets the address, and keeps it
	m.serveIngress(operator, api.UpdateIngress{Nodes: &[]string{dead}, Address: new(floatingAddress)})
	m.addRoute(c)
	m.serveIngress(operator, api.UpdateIngress{Nodes: &[]string{dead, ready[0].Node, ready[1].Node}})
	awaitFloatingAddress(ctx)
	need(ctx.Err())

	begun = time.Now()
	m.run(m.program("singlevm"), "node", "stop", node.Labels["number"])
	floated := make(chan time.Duration, 1)
	go func() {
		awaitFloatingAddress(ctx)
		floated <- time.Since(begun)
	}()
	took.add("names-egress-s", until("names and egress", names))
	took.add("balancer-s", until("the balancer", balanced))
	took.add("count-s", until("the count", threeReady))
	took.add("floating-s", (<-floated).Seconds())
	need(ctx.Err())
}
