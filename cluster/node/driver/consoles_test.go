package driver_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestTakeoverIsReportedWhicheverStepItInterrupts(t *testing.T) {
	var consoles driver.Consoles
	seated, ended := make(chan struct{}), make(chan error)
	go func() {
		ended <- consoles.Serve(t.Context(), "box", driver.Seat{User: "ann"}, func(ctx context.Context) error {
			close(seated)
			<-ctx.Done()
			return fmt.Errorf("connect to the console: %w", ctx.Err())
		})
	}()
	<-seated
	bob := driver.Seat{User: "bob", Takeover: true}
	require.NoError(t, consoles.Serve(t.Context(), "box", bob, func(context.Context) error { return nil }))
	if err := <-ended; !strings.Contains(fmt.Sprint(err), "bob has taken this console over") {
		t.Errorf("ann's console ended with %v", err)
	}
}
