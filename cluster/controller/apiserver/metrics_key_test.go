package apiserver_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
)

func TestMetricsKeyOnlyReadsMetrics(t *testing.T) {
	a := apiservertest.New(t)
	operator := a.As(cluster.RoleOperator, "")
	key := sure(operator.CreateAPIKey(t.Context(), api.CreateAPIKey{Name: "prometheus", Role: cluster.RoleMetrics}))(t)
	scraper := newProber(t, a, "", key.Key)
	for _, r := range routesOf(t, a) {
		if r.level == "anonymous" { // these ignore the credential
			continue
		}
		for _, tenant := range []string{"", apiservertest.Blue} {
			if response, text := scraper.call(r, "web", tenant); response.StatusCode != http.StatusForbidden || !strings.Contains(text, "can only read /metrics") {
				t.Errorf("%s for %q: %s %.200s", r, tenant, response.Status, text)
			}
		}
	}
	for path, want := range map[string]int{"/metrics": 200, "/openapi.json": 403, api.SelfPath: 401} {
		if response, text := scraper.send("GET", path, ""); response.StatusCode != want {
			t.Errorf("%s: %s %.200s, want %d", path, response.Status, text, want)
		}
	}
	sure(0, operator.DeleteAPIKey(t.Context(), "prometheus"))(t)
	if response, _ := scraper.send("GET", "/metrics", ""); response.StatusCode != http.StatusUnauthorized {
		t.Errorf("a deleted key gets %s", response.Status)
	}
}
