package apiserver_test

import (
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
)

// BenchmarkReads sends 500 reads a second over TLS to a tenant with 1,000 instances, one for each
// iteration. Latency counts from the time at which a request was due, so a stall cannot hide the
// requests that it delays. The client runs in the same process.
func BenchmarkReads(b *testing.B) {
	const interval = time.Second / 500
	a := apiservertest.New(b)
	ctx, owner := b.Context(), a.Client(a.Tenant(apiservertest.Blue))
	sure(owner.CreateWorkload(ctx, sleeper("web")))(b)
	sure(owner.CreateInstances(ctx, api.CreateInstances{Workload: "web", Name: "web", Count: 1000}))(b)
	a.Until("all instances are stored", func() bool { return second(owner.Instance(ctx, "web-1000")) == nil })
	reads := []func(*client.Client) error{
		func(c *client.Client) error { return second(c.Instance(ctx, "web-500")) },
		func(c *client.Client) error { return second(c.Workloads(ctx)) },
		func(c *client.Client) error { return second(c.Quota(ctx, "blue")) },
		func(c *client.Client) error { return second(c.Caller(ctx)) },
		func(c *client.Client) error {
			return second(c.SearchInstances(ctx, client.InstanceFilter{}, client.Query{Limit: 20}))
		},
	}
	for _, by := range []struct {
		credential cluster.Credential
		client     *client.Client
	}{
		{cluster.ByCertificate, owner},
		{cluster.BySession, a.As(cluster.RoleMember, apiservertest.Blue)},
	} {
		b.Run(string(by.credential), func(b *testing.B) {
			took := make([]time.Duration, b.N)
			var sent sync.WaitGroup
			start := time.Now()
			for i := range b.N {
				due := start.Add(time.Duration(i) * interval)
				time.Sleep(time.Until(due))
				sent.Go(func() {
					if err := reads[i%len(reads)](by.client); err != nil {
						b.Error(err)
					}
					took[i] = time.Since(due)
				})
			}
			sent.Wait()
			slices.Sort(took)
			b.ReportMetric(took[b.N/2].Seconds()*1000, "p50-ms")
			b.ReportMetric(took[b.N*99/100].Seconds()*1000, "p99-ms")
		})
	}
}
