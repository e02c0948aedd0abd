package disk

import "testing"

// The guard has no driver, so it would panic if it asked the engine.
func TestGuestsLeaveNoDeletedData(t *testing.T) {
	g := &Guard{config: Config{Tenant: func() string { return "guests" }}}
	if remains, err := g.Relinquish(t.Context(), "some", "guests"); len(remains) > 0 || err != nil {
		t.Errorf("got %v, %v", remains, err)
	}
}
