package apiserver

import (
	"testing"

	"github.com/ciaocloud/ciao/cluster/controller"
	"github.com/ciaocloud/ciao/cluster/controller/state"
)

func TestEveryNounIsServed(t *testing.T) {
	s := New(Config{})
	for _, noun := range state.Nouns() {
		if kind := controller.ChangeKind(noun.Kind()); s.shows[kind] == nil && kind != controller.ChangeInstance {
			t.Errorf("noun %s has no routes: call serveNoun for it", kind)
		}
	}
}
