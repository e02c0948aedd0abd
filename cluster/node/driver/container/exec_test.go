package container

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/docker/docker/api/types/container"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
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

// Docker's resize calls fail until the command has started. The driver must retry them, and stop
// retrying once one succeeds.
func TestTerminalSizeSurvivesASlowStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		defer cancel()
		started := time.Now().Add(time.Minute)
		later := make(chan cluster.TerminalSize, 1)
		time.AfterFunc(2*time.Minute, func() { later <- cluster.TerminalSize{Width: 80, Height: 24} })
		var got []container.ResizeOptions
		e := driver.Execution{Size: cluster.TerminalSize{Width: 111, Height: 33}, Resize: later}
		forwardSizes(ctx, e, "x", func(_ context.Context, _ string, size container.ResizeOptions) error {
			if time.Now().Before(started) {
				return errors.New("timeout waiting for exec session ready")
			}
			got = append(got, size)
			return nil
		})
		if want := []container.ResizeOptions{{Width: 111, Height: 33}, {Width: 80, Height: 24}}; !slices.Equal(got, want) {
			t.Errorf("resize calls = %v, want %v", got, want)
		}
	})
}
