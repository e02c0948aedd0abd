package cli_test

import (
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestHealth(t *testing.T) {
	parallel(t)
	a := apiservertest.NewCluster(t)
	become(t, a)
	for check, says := range map[string]string{
		"{port: 80, interval: 5}":     "duration",
		"{port: 80, timeout: 1h}":     "health.timeout",
		"{port: 80, path: healthz}":   "health.path",
		"{port: 80, command: [true]}": "health.command",
		"{prot: 80}":                  "prot",
		"{}":                          "checks nothing",
	} {
		refuses(t, 2, []string{"create", "workload", file(t, container("bad", "health: "+check))}, "line 4,", says)
	}
	works(t, "create", "workload", file(t, container("web", "health: {port: 80, path: /ok, start_period: 90s, no_restart: true}")))
	shown := works(t, "show", "workload", "web", "-o", "yaml")
	works(t, "create", "workload", file(t, strings.Replace(shown, "name: web", "name: copy", 1)))
	explains(t, "show workload copy", "GET /ok on port 80; interval 5s, timeout 3s, retries 3, start period 1m30s, no restart")

	explains(t, "create instance web --name web --wait -o json", `"ready": true`, `"health": "passing"`)
	a.SetProbe("web", cluster.HealthFailed)
	a.Until("it is not ready", func() bool { return strings.Contains(works(t, "list", "instances"), "not ready: its simulated") })
	refuses(t, 4, []string{"wait", "instance", "web", "--for", "ready"}, "web runs, but is not ready")
	explains(t, "list events", "Instance web is not ready: its simulated")

	works(t, "create", "workload", file(t, container("job", `health: {command: [exit, "3"], interval: 1s, retries: 1}`)))
	refuses(t, 4, []string{"create", "instance", "job", "--name", "job", "--wait"}, "exits with code 3")
	explains(t, "explain instance job", "job is not ready: its health command exits with code 3\nlast log line: started\n")
}

func TestHealthHeaders(t *testing.T) {
	parallel(t)
	become(t, apiservertest.NewCluster(t))
	checking := func(name, headers string) string {
		return file(t, container(name, "health: {port: 80, path: /, headers: {"+headers+"}}"))
	}
	for headers, says := range map[string]string{
		`"a b": c`:                        "not a header name",
		`A: "b\r\nC: d"`:                  "one line",
		`Host: a, host: b`:                "twice",
		`Host: "http://shop.test/"`:       "host name",
		`Content-Length: "5"`:             "cannot be set",
		"A: " + strings.Repeat("b", 1024): "at most 1024 bytes",
	} {
		refuses(t, 2, []string{"create", "workload", checking("bad", headers)}, "line 4,", says)
	}
	refuses(t, 2, []string{"create", "workload", file(t, container("bad", "health: {port: 80, headers: {A: b}}"))}, "give port and path")
	works(t, "create", "workload", checking("web", `Host: "shop.test:8000", X-Forwarded-Proto: https`))
	explains(t, "show workload web", "GET / on port 80; headers Host X-Forwarded-Proto, interval 5s")
	explains(t, "show workload web -o json", `"Host": "shop.test:8000"`)
	explains(t, "create instance web --name web --wait -o json", `"ready": true`)
}

func TestExplainService(t *testing.T) {
	parallel(t)
	a := apiservertest.NewCluster(t)
	become(t, a)
	c := a.Client(a.Tenant(apiservertest.Blue))
	put := func(image string) {
		recipe := api.CreateWorkload{Name: "web", Kind: cluster.KindContainer, Image: image, Drain: cluster.StartFirst}
		_, err := c.PutService(t.Context(), "web", api.PutService{Workload: "web", Recipe: &recipe, Update: cluster.UpdatePolicy{Stable: new(cluster.Duration)}})
		require.NoError(t, err)
	}
	says := func(text string) {
		a.Until(text, func() bool { return strings.Contains(ciao(t, "explain", "service", "web").out, text) })
	}
	put("good")
	says("web is ready, with 1 of 1 instances ready")
	a.SetProbe("web-2", cluster.HealthFailing)
	put("broken")
	says("web-2 is not ready: its simulated health check fails\nlast log line: started\nThe update of web waits for it, and rolls back to revision 1 at ")
	explains(t, "explain service web -o json", `"unready": 1`, `"rollback_to": 1`)
}
