package apiserver_test

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
)

// A service's row does not change with its readiness, so a watcher would miss that without the
// changes of its instances.
func TestServiceIsFollowedByWatching(t *testing.T) {
	a := apiservertest.NewCluster(t)
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	c := a.Client(a.Tenant(apiservertest.Blue))
	recipe := api.CreateWorkload{Name: "web", Kind: cluster.KindContainer, Image: "busybox"}
	request := api.PutService{Workload: "web", Recipe: &recipe, Count: new(2), Update: cluster.UpdatePolicy{Stable: new(cluster.Duration)}}
	put := func(result api.PutResult, effect cluster.Effect, fields ...string) {
		t.Helper()
		if got := sure(c.PutService(ctx, "web", request))(t); got.Result != result || got.Effect != effect || !slices.Equal(got.Fields, fields) {
			t.Errorf("the PUT returns %+v, want %s, effect %q, fields %v", got, result, effect, fields)
		}
	}
	// after calls act once the watch has begun, and returns when it shows the service so.
	after := func(act func(), state api.ServiceState, ready int, revision uint64) {
		t.Helper()
		var s api.Service
		for change, err := range c.Watch(ctx, "service") {
			switch {
			case err != nil:
				t.Fatal(err)
			case change.Type == api.ChangeResync:
				act()
			case change.Deleted && state == "":
				return
			case change.Object != nil:
				if sure(0, json.Unmarshal(*change.Object, &s))(t); s.State == state && s.Ready == ready && s.Revision == revision {
					return
				}
			}
		}
		t.Fatalf("the watch ends with %+v, want %s with %d ready of revision %d", s, state, ready, revision)
	}

	after(func() { put(api.PutCreated, "") }, api.ServiceReady, 2, 1)
	request.Update = *sure(c.Service(ctx, "web"))(t).DeclaredUpdate
	put(api.PutUnchanged, cluster.EffectNone)
	after(func() { sure(c.StopInstance(ctx, "web-1"))(t) }, api.ServiceDegraded, 1, 1)
	a.Until("web-1 has stopped", func() bool { return sure(c.Instance(ctx, "web-1"))(t).State == cluster.Stopped })
	after(func() { sure(c.StartInstance(ctx, "web-1"))(t) }, api.ServiceReady, 2, 1)
	after(func() { sure(c.ScaleService(ctx, "web", api.ScaleService{Count: 3}))(t) }, api.ServiceReady, 3, 1)
	recipe.Image, request.Count = "busybox:2", nil
	after(func() { put(api.PutChanged, cluster.EffectReplace, "image") }, api.ServiceReady, 3, 2)
	after(func() { sure(c.RollBackService(ctx, "web", false))(t) }, api.ServiceReady, 3, 1)
	after(func() { sure(c.RestartService(ctx, "web", api.RestartService{}))(t) }, api.ServiceReady, 3, 3)

	text := string(sure(io.ReadAll(a.Get(a.Operator(), "/metrics").Body))(t))
	if want := `ciao_controller_service_ready_instances{service="web",tenant="blue"} 3`; !strings.Contains(text, want) {
		t.Errorf("the metrics lack %s:\n%s", want, text)
	}
	if err := c.DeleteWorkload(ctx, "web"); !errors.Is(err, cluster.ErrConflict) || !strings.Contains(err.Error(), "service web") {
		t.Errorf("deleting the service's workload: %v", err)
	}
	after(func() { sure(0, c.DeleteService(ctx, "web"))(t) }, "", 0, 0)
	sure(0, c.DeleteWorkload(ctx, "web"))(t)
}
