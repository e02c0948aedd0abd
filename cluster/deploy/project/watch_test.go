package project

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

func TestCrashLoopIsNoSuccess(t *testing.T) {
	app := api.Service{Name: "app", State: api.ServiceReady, Count: 1, Ready: 1}
	p := &Project{Services: []api.Service{app}, Instances: map[string][]api.Instance{}}
	w := newWatch(p)
	w.expect("app", 1, cluster.EffectNone)
	p.Instances["app"] = []api.Instance{{State: cluster.Active, Ready: true, Health: cluster.HealthPassing, Restarts: 1}}
	for _, app.Settling = range []bool{true, false} {
		if _, up := w.status(p, app, time.Now()); up == app.Settling {
			t.Errorf("up is %t while settling is %t", up, app.Settling)
		}
	}

	app.Failure = &api.ServiceFailure{Service: "app", Cause: api.CauseCrashLoop}
	if w.failure(p, app, w.busy) == nil {
		t.Error("it is patient although there is no other service to wait for")
	}
	p.Services = append(p.Services, api.Service{Name: "db", State: api.ServiceReady})
	if w.failure(p, app, w.busy) != nil || w.failure(p, app, w.busy.Add(crashPatience)) == nil {
		t.Error("it does not give the other service just its time to come up")
	}
}

func TestUnreachableRegistryEndsTheWait(t *testing.T) {
	app := api.Service{Name: "app", State: api.ServiceUpdating, Count: 1}
	i := api.Instance{State: cluster.Starting, Cause: cluster.CauseStart, Reason: "retrying; last attempt: connection refused", Progress: &api.Progress{Step: "pull"}}
	p := &Project{Instances: map[string][]api.Instance{"app": {i}}}
	w, at := newWatch(p), time.Now()
	w.expect("app", 1, cluster.EffectNone)
	if w.failure(p, app, at) != nil || w.failure(p, app, at.Add(retryPatience)) == nil {
		t.Error("it does not give up exactly when the retries have had their time")
	}
	if i.Progress.Percent = 1; w.failure(p, app, at.Add(time.Hour)) != nil {
		t.Error("it gives up on a pull that advances")
	}
}

func TestSilentInstanceNamesItsNode(t *testing.T) {
	p := &Project{Instances: map[string][]api.Instance{"db": {{Name: "db-1", Node: "node-2", Cause: cluster.CauseUnreachable}}}}
	f := api.ServiceFailure{Service: "db", Instance: "db-1", Cause: api.CauseCheck, Reason: "db-1 is not ready"}
	if text := newWatch(p).report(t.Context(), p, f).Error(); !strings.Contains(text, "node node-2 may be down") || strings.Contains(text, "logs") {
		t.Error(text)
	}
}

func TestMissingNodeWithDataEndsTheWait(t *testing.T) {
	db := api.Service{Name: "db", Workload: "db", State: api.ServiceDegraded, Count: 1}
	p := &Project{
		Instances: map[string][]api.Instance{"db": {{Name: "db-1", Node: "node-2", State: cluster.Missing}}},
		Volumes:   []api.Volume{{Name: "data"}},
	}
	w := newWatch(p)
	w.expect("db", 1, cluster.EffectNone)
	if f := w.failure(p, db, time.Now()); f != nil {
		t.Errorf("it gives up on a service that can be replaced elsewhere: %+v", f)
	}
	p.Workloads = map[string]api.Workload{"db": {Volumes: []api.VolumeSpec{{Volume: "data", Target: "/data"}}}}
	if f := w.failure(p, db, time.Now()); f == nil || !strings.Contains(f.Reason, "evacuate --lost --restore") {
		t.Errorf("it waits for the node of a volume: %+v", f)
	}
	p.Volumes[0].Storage = cluster.StorageCeph
	if f := w.failure(p, db, time.Now()); f != nil {
		t.Errorf("it does not wait for a failover: %+v", f)
	}
	if f := w.failure(p, db, time.Now().Add(retryPatience)); f == nil || !strings.Contains(f.Reason, "need no restore") {
		t.Errorf("after a failover that did not come: %+v", f)
	}
}

func TestBlockedUpdateShowsItsReason(t *testing.T) {
	app := api.Service{Name: "app", State: api.ServiceUpdating, Count: 1, Ready: 1, Reason: "no node suits its successor"}
	p := &Project{Instances: map[string][]api.Instance{"app": {{State: cluster.Active, Ready: true}}}}
	w := newWatch(p)
	for later, want := range map[time.Duration]string{0: starting.text, 2 * blockedTime: app.Reason} {
		if got, _ := w.status(p, app, w.advanced.Add(later)); got.text != want {
			t.Errorf("after %s it shows %q, want %q", later, got.text, want)
		}
	}
}

func TestInstanceThatLostItsDataIsNeitherStartedNorReplaced(t *testing.T) {
	db := api.Service{Name: "db", Revision: 2}
	i := api.Instance{Name: "db-1", Desired: cluster.WantStopped, State: cluster.Stopped, Cause: cluster.CauseLocalData, Reason: "its data was lost"}
	p := &Project{Instances: map[string][]api.Instance{"db": {i}}}
	for _, effect := range []cluster.Effect{cluster.EffectNone, cluster.EffectReplace} {
		g := &serviceGoal{effect: effect, down: p.Instances["db"]}
		if err := g.revive(t.Context(), p, db); !errors.Is(err, cluster.ErrConflict) || !strings.Contains(err.Error(), i.Reason) {
			t.Errorf("with the effect %q: got %v", effect, err)
		}
	}
}

func TestStartToleratesOnlyADeletionSinceThePoll(t *testing.T) {
	for desired, want := range map[cluster.Desired]error{cluster.WantDeleted: nil, cluster.WantStopped: cluster.ErrConflict} {
		server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			var answer any = api.Instance{ID: "1", Desired: desired}
			if r.Method != http.MethodGet {
				w.Header().Set("Content-Type", "application/problem+json")
				w.WriteHeader(http.StatusConflict)
				answer = api.ProblemOf(cluster.ErrConflict)
			}
			_ = json.NewEncoder(w).Encode(answer)
		}))
		defer server.Close()
		ca := filepath.Join(t.TempDir(), "ca.pem")
		require.NoError(t, certs.SaveCertificate(ca, server.Certificate()))
		c, err := client.New(client.Config{Controller: server.URL, CA: ca, Anonymous: true})
		require.NoError(t, err)
		defer c.Close()
		polled := []api.Instance{{ID: "1", Desired: cluster.WantStopped, State: cluster.Stopped}}
		p := &Project{Client: c, Instances: map[string][]api.Instance{"web": polled}}
		if err := (&serviceGoal{down: polled}).revive(t.Context(), p, api.Service{Name: "web"}); !errors.Is(err, want) {
			t.Errorf("an instance that is wanted %s gives %v", desired, err)
		}
	}
}
