package network_test

import (
	"context"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ciaocloud/ciao/cluster/network"
)

// scripted is a machine whose echoes fail for a while.
type scripted struct {
	from, until time.Time
	err         error
}

func (s scripted) fails() bool { return !time.Now().Before(s.from) && time.Now().Before(s.until) }

func (scripted) Condition() (network.Condition, error) { return network.Condition{}, nil }

func (s scripted) Echo(context.Context, netip.Addr) error {
	if s.fails() {
		return s.err
	}
	return nil
}

func TestWatcher(t *testing.T) {
	const closed = "192.0.2.1 does not answer on UDP port 8890"
	for name, c := range map[string]struct {
		from, until time.Duration // seconds in which echoes fail
		err         error
		away        bool // the cluster names no witness meanwhile
		want        []string
	}{
		"closed from the start, so never ready before it opens": {0, 60, network.ErrClosed, false, []string{closed, ""}},
		"closed later":                  {15, 60, network.ErrClosed, false, []string{"", closed, ""}},
		"too narrow":                    {0, 60, network.ErrNarrow, false, []string{"--mtu", ""}},
		"a few packets are lost":        {20, 23, network.ErrClosed, false, []string{""}},
		"the first machine goes away":   {15, 60, network.ErrClosed, true, []string{""}},
		"it is away from the start":     {0, 200, network.ErrClosed, true, []string{""}},
		"the node is too busy for this": {0, 60, context.DeadlineExceeded, false, []string{""}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				machine := scripted{time.Now().Add(c.from * time.Second), time.Now().Add(c.until * time.Second), c.err}
				watcher := network.Watcher{Machine: machine, Witness: func(context.Context) netip.Addr {
					if c.away && machine.fails() {
						return netip.Addr{}
					}
					return netip.MustParseAddr("192.0.2.1")
				}}
				ctx, cancel := context.WithTimeout(t.Context(), 62*time.Second)
				defer cancel()
				var told []string
				watcher.Run(ctx, func(now network.Condition) { told = append(told, now.Problem) })
				for i, want := range c.want {
					if len(told) != len(c.want) || !strings.Contains(told[i], want) || (told[i] == "") != (want == "") {
						t.Fatalf("told %q, want %q", told, c.want)
					}
				}
			})
		})
	}
}
