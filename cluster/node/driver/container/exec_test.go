package container

import (
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"
)

// TestLateExitCode: an engine that closed the streams says for a moment that the command
// runs, and that its exit code is 0.
func TestLateExitCode(t *testing.T) {
	var asked atomic.Int32
	c := fakeConnection(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if asked.Add(1) < 3 {
			fmt.Fprint(w, `{"ID": "x", "Running": true, "ExitCode": null}`)
			return
		}
		fmt.Fprint(w, `{"ID": "x", "Running": false, "ExitCode": 7}`)
	})
	d := &Driver{connection: c}
	if code, err := d.executed(t.Context(), "x", "execute"); code != 7 || err != nil {
		t.Errorf("exit code %d, %v; want 7", code, err)
	}
}
