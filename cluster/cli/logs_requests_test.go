package cli_test

import (
	"encoding/json"
	"net/http"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

func TestLogsOfRequests(t *testing.T) {
	parallel(t)
	a := apiservertest.New(t)
	become(t, a)
	a.Change(func(tx store.Tx) error {
		return state.Services.Add(tx, cluster.Service{ID: "bbbbbbbb-0000-4000-8000-000000000001", Name: "db", Tenant: apiservertest.Blue})
	})
	a.Change(func(tx store.Tx) error {
		spec := cluster.ServiceSpec{Routes: []cluster.Route{{Host: "shop.example.org", Port: 80}}}
		return state.Services.Add(tx, cluster.Service{ID: "bbbbbbbb-0000-4000-8000-000000000002", Name: "web", Tenant: apiservertest.Blue, Spec: spec})
	})
	refuses(t, 2, []string{"logs", "web", "db", "--requests"}, "one service")
	refuses(t, 4, []string{"logs", "db", "--requests"}, "has no routes")
	if got := works(t, "logs", "service/web", "--requests"); got != "" {
		t.Errorf("without an ingress: %q", got)
	}

	record := func(path string) cluster.RequestRecord {
		return cluster.RequestRecord{
			Time: time.Date(2030, 1, 2, 8, 34, 5, 0, time.FixedZone("", 19800)), Client: netip.MustParseAddr("192.0.2.7"), Method: "GET", Host: "shop.example.org", Path: path,
			Status: 200, Bytes: 12, Duration: cluster.Duration(3 * time.Millisecond), Instance: "web-1",
		}
	}
	answers := []api.Requests{
		{Items: []cluster.RequestRecord{record("/old"), record("/last")}},
		{Items: []cluster.RequestRecord{record("/old"), record("/last"), record("/\x1b[2J")}, Missing: []string{"second"}},
	}
	var polls atomic.Int64
	proxied(t, a, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if !strings.HasSuffix(r.URL.Path, "/requests") {
			next.ServeHTTP(w, r)
		} else if n := int(polls.Add(1)); n <= len(answers) {
			w.Header().Set("Content-Type", "application/json")
			_ = json.NewEncoder(w).Encode(answers[n-1]) // the output shows a failure
		} else {
			http.NotFound(w, r) // ends --follow
		}
	})
	got := ciao(t, "logs", "web", "--requests", "--tail", "1", "--follow")
	const first = "2030-01-02T03:04:05.000Z 192.0.2.7 GET shop.example.org/last 200 12B 3ms web-1\n"
	if !strings.HasPrefix(got.out, first) || strings.Count(got.out, "\n") != 2 || strings.Contains(got.out, "\x1b") ||
		!strings.Contains(got.err, "did not answer: second") {
		t.Errorf("got %+v", got)
	}
}
