package container

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
)

// TestLateExitCode: an engine that closed the streams says for a moment that the command
// runs, and that its exit code is 0.
func TestLateExitCode(t *testing.T) {
	var asked atomic.Int32
	engine := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if asked.Add(1) < 3 {
			fmt.Fprint(w, `{"ID": "x", "Running": true, "ExitCode": null}`)
			return
		}
		fmt.Fprint(w, `{"ID": "x", "Running": false, "ExitCode": 7}`)
	}))
	defer engine.Close()
	client, err := dial(strings.Replace(engine.URL, "http://", "tcp://", 1))
	if err != nil {
		t.Fatal(err)
	}
	d := &Driver{connection: &connection{engine: client}}
	if code, err := d.executed(t.Context(), "x", "execute"); code != 7 || err != nil {
		t.Errorf("exit code %d, %v; want 7", code, err)
	}
}
