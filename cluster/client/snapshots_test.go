package client_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"path"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
)

func TestRecoveryFailsUnlessAllIsRestored(t *testing.T) {
	c := strange(t, func(w http.ResponseWriter, r *http.Request) { // the id of a restore is its state
		if id := path.Base(r.URL.Path); strings.Contains(r.URL.Path, "/restores/") {
			w.Header().Set("Content-Type", "application/json")
			json.NewEncoder(w).Encode(api.Restore{ID: id, State: cluster.CopyState(id), Target: "volume " + id, Reason: "not mounted"})
			return
		}
		w.Header().Set("Content-Type", "text/event-stream")
		fmt.Fprintf(w, "event: %s\ndata: {\"type\":%[1]q}\n\n", api.ChangeResync)
		w.(http.Flusher).Flush()
		<-r.Context().Done()
	})
	for want, node := range map[string]api.Node{
		"<nil>": {Restores: []string{"ready"}},
		"volume failed: the restore failed: not mounted": {Restores: []string{"failed", "ready"}},
		"it has no backup": {Unrestored: []string{"volume v: it has no backup"}},
	} {
		announced := 0
		err := c.FollowRecovery(t.Context(), node, true, func(api.Restore) { announced++ }, nil)
		if !strings.Contains(fmt.Sprint(err), want) || announced != len(node.Restores) {
			t.Errorf("got %v after %d restores, want %q", err, announced, want)
		}
	}
}

func TestServiceMayReplaceARestoredInstance(t *testing.T) {
	for service, want := range map[string]bool{"db": true, "": false} {
		if done, err := client.Resumed(api.Instance{Service: service}, true); done != want || (err == nil) != want {
			t.Errorf("service %q: %t, %v", service, done, err)
		}
	}
}

func TestInstanceBehindAnotherFailedRestoreIsNotAwaited(t *testing.T) {
	c := strange(t, func(w http.ResponseWriter, r *http.Request) { // the id of an instance is the state of its restore
		w.Header().Set("Content-Type", "application/json")
		if id := path.Base(r.URL.Path); strings.Contains(r.URL.Path, "/restores/") {
			json.NewEncoder(w).Encode(api.Restore{State: cluster.CopyState(id)})
		} else {
			json.NewEncoder(w).Encode(api.Instance{Name: "db", Desired: cluster.WantActive, Restore: id})
		}
	})
	if starting, err := c.RestoredInstances(t.Context(), api.Restore{Instance: "running"}); err != nil || len(starting) != 1 {
		t.Errorf("behind a running restore: %v, %v", starting, err)
	}
	if _, err := c.RestoredInstances(t.Context(), api.Restore{Instance: "failed"}); !strings.Contains(fmt.Sprint(err), "ciao rollback instance db --retry") {
		t.Errorf("behind a failed restore: %v", err)
	}
}
