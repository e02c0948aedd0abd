package apiserver

import (
	"context"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/auth/audit"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestTimeScaleExtendsHandshakeTimeout(t *testing.T) {
	servers := map[string]func(context.Context, *testing.T, net.Listener, float64) error{
		"Run": func(ctx context.Context, t *testing.T, listener net.Listener, scale float64) error {
			node := newTalkative(t)
			config := Config{Controller: node.Controller, Audit: audit.New(node.db, nil), Settings: api.SharedSettings{TimeScale: scale}}
			return New(config).Run(ctx, listener)
		},
		"Refuse": func(ctx context.Context, _ *testing.T, listener net.Listener, scale float64) error {
			return Refuse(ctx, listener, RefusalConfig{TimeScale: scale})
		},
	}
	for name, run := range servers {
		for scale, want := range map[float64]time.Duration{0: headerTimeout, 0.1: headerTimeout, 20: 20 * headerTimeout} {
			synctest.Test(t, func(t *testing.T) {
				ctx, stop := context.WithCancel(t.Context())
				network := newMemory()
				go func() {
					defer stop()
					silent, err := network.dial(ctx, "", "")
					if err != nil {
						t.Error(err)
						return
					}
					defer silent.Close()
					began := time.Now()
					_, _ = io.Copy(io.Discard, silent)
					if took := time.Since(began); took != want {
						t.Errorf("%s with time scale %g closed an idle connection after %v, want %v", name, scale, took, want)
					}
				}()
				require.NoError(t, run(ctx, t, network, scale))
			})
		}
	}
}
