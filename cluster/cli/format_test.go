package cli

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/cli/internal/display"
)

// TestCount checks the line that a terminal shows during a wait.
func TestCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		instances := []api.Instance{{ID: "a", State: cluster.Pending}, {ID: "b", State: cluster.Pending}}
		c := newCount(&out, "active", instances)
		c.see(instances[0])
		c.End()
		if out.Len() != 0 {
			t.Errorf("what is no terminal got %q", out.String())
		}
		c.Progress = display.OnTerminal(&out)
		c.show()
		c.see(api.Instance{ID: "a", State: cluster.Active}) // too soon to draw again
		time.Sleep(time.Second)
		c.see(api.Instance{ID: "b", State: cluster.Starting})
		c.End()
		const line = "\r\x1b[K"
		want := line + "waiting for 2 instances to be active: 2 pending" + line + "waiting for 2 instances to be active: 1 starting 1 active" + line
		if out.String() != want {
			t.Errorf("shown %q, want %q", out.String(), want)
		}
	})
}
