package usecase

import (
	"errors"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

func TestNodesAreFoundAsTyped(t *testing.T) {
	inOffice(t, func(w *world) {
		for id, hostname := range map[string]string{"1": "Build-Box.Example.com", "2": "web.example.com", "3": "web.example.org", "4": "db", "5": "db.example.com"} {
			if err := w.c.update(w.ctx, func(tx store.Tx) error { return state.Nodes.Put(tx, cluster.Node{ID: id, Hostname: hostname}) }); err != nil {
				t.Fatal(err)
			}
		}
		for ref, want := range map[string]string{
			"Build-Box.Example.com": "1", "build-box.example.com": "1", "BUILD-BOX": "1", "build-box.example.com.": "1", "1": "1",
			"web.example.org": "3", "db": "4", "DB": "4", "db.example.com": "5",
		} {
			if found, err := w.c.Node(w.ctx, ref); err != nil || found.ID != want {
				t.Errorf("%q is node %q, %v, want %q", ref, found.ID, err, want)
			}
		}
		for ref, want := range map[string]error{"web": cluster.ErrConflict, "build": cluster.ErrNotFound, "build-box.example": cluster.ErrNotFound, "example.com": cluster.ErrNotFound} {
			if found, err := w.c.Node(w.ctx, ref); !errors.Is(err, want) {
				t.Errorf("%q is node %q, %v, want %v", ref, found.ID, err, want)
			}
		}
	})
}
