//go:build unix

package web_test

import (
	"bufio"
	"context"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/web/webtest"
	"github.com/ciaocloud/ciao/internal/require"
)

// The first view is the overview with all its assets, compressed.
func TestFirstViewIsSmall(t *testing.T) {
	t.Parallel()
	owner := webtest.New(t).Fill().AsOwner(apiservertest.Blue)
	overview := owner.Get("/t/blue/")
	total, script := transferred(t, owner.URL+overview.Path), 0
	seen := map[string]bool{}
	for _, element := range overview.Elements() {
		for _, attribute := range element.Attr {
			if path, _, _ := strings.Cut(attribute.Val, "#"); strings.HasPrefix(path, "/static/") && !seen[path] {
				seen[path] = true
				size := transferred(t, owner.URL+path)
				if total += size; element.Data == "script" {
					script += size
				}
			}
		}
	}
	t.Logf("%d bytes, of which %d are script", total, script)
	if total > 40_000 || script > 4_000 || script == 0 {
		t.Error("the first view may have 40 KB, and 4 KB of script")
	}
}

// transferred returns the size of a response's compressed body.
func transferred(t testing.TB, address string) int {
	t.Helper()
	response := get(t.Context(), t, address, "Accept-Encoding", "gzip")
	defer response.Body.Close()
	size, err := io.Copy(io.Discard, response.Body)
	require.NoError(t, err)
	return int(size)
}

func get(ctx context.Context, t testing.TB, address, header, value string) *http.Response {
	t.Helper()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	require.NoError(t, err)
	request.Header.Set(header, value)
	response, err := http.DefaultClient.Do(request)
	require.NoError(t, err)
	if response.StatusCode != http.StatusOK {
		t.Fatalf("%s: %s", address, response.Status)
	}
	return response
}

// crowded returns a member of blue, which has settled instances named web-1, web-2 and so on.
func crowded(b *testing.B, count int, memoryMiB int64) *webtest.User {
	c := webtest.New(b)
	member := c.Serve(c.As(cluster.RoleMember, apiservertest.Blue))
	_, err := member.Client.CreateWorkload(b.Context(), api.CreateWorkload{
		Name: "web", Kind: cluster.KindContainer, Image: "nginx", Requirements: api.Requirements{VCPUs: 0.01, MemoryMiB: memoryMiB},
	})
	require.NoError(b, err)
	created, err := member.Client.CreateInstances(b.Context(), api.CreateInstances{Workload: "web", Name: "web", Count: count})
	require.NoError(b, err)
	_, err = member.Client.Wait(b.Context(), created, func(i api.Instance, _ bool) (bool, error) { return i.State.Settled(), nil }, nil)
	require.NoError(b, err)
	return member
}

// BenchmarkWebList fetches 100 of 10,000 instances, all of which match the search. They fit on no
// node, so each row also has a reason.
func BenchmarkWebList(b *testing.B) {
	member := crowded(b, 10_000, 4<<20)
	const path = "/t/blue/instances?search=web&sort=-address"
	member.Get(path).Expect(b, http.StatusOK, "1–100 of 10,000")
	for b.Loop() {
		transferred(b, member.URL+path)
	}
	b.ReportMetric(b.Elapsed().Seconds()*1000/float64(b.N), "ms")
}

// BenchmarkWebOverview fetches the overview of 10,000 instances, all of which need attention.
func BenchmarkWebOverview(b *testing.B) {
	member := crowded(b, 10_000, 4<<20)
	member.Get("/t/blue/").Expect(b, http.StatusOK, "and 9999 more instances")
	for b.Loop() {
		transferred(b, member.URL+"/t/blue/")
	}
	b.ReportMetric(b.Elapsed().Seconds()*1000/float64(b.N), "ms")
}

// BenchmarkWebSearch searches all nouns for a word that each of 10,000 instances has.
func BenchmarkWebSearch(b *testing.B) {
	member := crowded(b, 10_000, 4<<20)
	const path = "/t/blue/search?search=web"
	member.Get(path).Expect(b, http.StatusOK, "All 10,000 instances")
	for b.Loop() {
		transferred(b, member.URL+path)
	}
	b.ReportMetric(b.Elapsed().Seconds()*1000/float64(b.N), "ms")
}

// BenchmarkWebOpenPages reports the CPU that 50 open pages add to a cluster with 100 events a
// second. The process holds the controller, the site and the readers of the streams.
func BenchmarkWebOpenPages(b *testing.B) {
	const pages, period = 50, 10 * time.Second
	member := crowded(b, 200, 8)
	paths := []string{"/t/blue/instances", "/t/blue/", "/t/blue/events", "/t/blue/network", "/t/blue/instances/web-1"}
	var added, events, updates float64
	for b.Loop() {
		without, _ := churn(b, member.Client, period)
		ctx, cancel := context.WithCancel(b.Context())
		var readers sync.WaitGroup
		var received atomic.Int64
		for i := range pages {
			response := get(ctx, b, member.URL+paths[i%len(paths)], "Accept", "text/event-stream")
			readers.Go(func() {
				defer response.Body.Close()
				lines := bufio.NewScanner(response.Body)
				for lines.Buffer(nil, 4<<20); lines.Scan(); {
					if strings.HasPrefix(lines.Text(), `data: ["pieces"`) {
						received.Add(1)
					}
				}
			})
		}
		churn(b, member.Client, 2*time.Second) // the first rendering is not what is measured
		received.Store(0)
		with, rate := churn(b, member.Client, period)
		added, events, updates = added+with-without, events+rate, updates+float64(received.Load())/pages/period.Seconds()
		cancel()
		readers.Wait()
	}
	b.ReportMetric(added/float64(b.N), "cores")
	b.ReportMetric(events/float64(b.N), "events/s")
	b.ReportMetric(updates/float64(b.N), "updates/page/s")
}

// churn stops and starts instances for a while. It returns the cores that the process has used, and
// the events a second.
func churn(b *testing.B, as *client.Client, period time.Duration) (cores, rate float64) {
	const eventsEach = 1 // of a stop or a start
	instances, err := as.Instances(b.Context(), client.InstanceFilter{})
	require.NoError(b, err)
	cpu := func() time.Duration {
		var usage syscall.Rusage
		require.NoError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
		return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
	}
	began, before := time.Now(), cpu()
	for i := 0; time.Since(began) < period; i++ {
		time.Sleep(time.Until(began.Add(time.Duration(i) * eventsEach * time.Second / 100)))
		instance, change := &instances[i%len(instances)], as.StartInstance
		if instance.Desired == cluster.WantActive {
			change = as.StopInstance
		}
		*instance, err = change(b.Context(), instance.ID)
		require.NoError(b, err)
	}
	took := time.Since(began)
	cores = (cpu() - before).Seconds() / took.Seconds()
	events, err := as.Events(b.Context(), client.EventFilter{})
	require.NoError(b, err)
	for _, event := range events {
		if event.Time.After(began) {
			rate += 1 / took.Seconds()
		}
	}
	return cores, rate
}
