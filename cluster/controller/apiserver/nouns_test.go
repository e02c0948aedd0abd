package apiserver

import (
	"testing"

	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
)

func TestEveryNounIsServed(t *testing.T) {
	s := New(Config{})
	for _, noun := range state.Nouns() {
		if kind := usecase.ChangeKind(noun.Kind()); s.shows[kind] == nil && kind != usecase.ChangeInstance {
			t.Errorf("noun %s has no routes: call serveNoun for it", kind)
		}
	}
}
