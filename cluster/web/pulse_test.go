package web_test

import (
	"context"
	"io"
	"net"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/internal/require"
)

// relay forwards connections from one address to another until cut is called.
func relay(t *testing.T, from, to string) (address string, cut func()) {
	t.Helper()
	listener, err := net.Listen("tcp", from)
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		for {
			near, err := listener.Accept()
			if err != nil {
				return
			}
			context.AfterFunc(ctx, func() { near.Close() })
			if far, err := net.Dial("tcp", to); err == nil {
				context.AfterFunc(ctx, func() { far.Close() })
				go io.Copy(far, near)
				go io.Copy(near, far)
			}
		}
	}()
	cut = func() { listener.Close(); cancel() }
	t.Cleanup(cut)
	return listener.Addr().String(), cut
}

func TestPagesReportADeadController(t *testing.T) {
	t.Parallel()
	c, _ := withBox(t, cluster.KindContainer)
	address, cut := relay(t, "127.0.0.1:0", c.Address)
	as, err := client.New(client.Config{Controller: address, Certificate: c.Tenant(apiservertest.Blue), CA: c.CA()})
	require.NoError(t, err)
	t.Cleanup(as.Close)
	u := c.Serve(as)
	input := inputOf(t, u.Post(terminalTab))
	list, terminal := awaiter(t, u, "/t/blue/instances"), awaiter(t, u, terminalTab)
	typeKeys(t, u, input, 1, "echo kept\r")
	terminal(`"html":"kept"`)
	list(`["online",true]`)

	cut()
	terminal(`["broken"`)
	list(`["online",false]`)
	awaiter(t, u, "/t/blue/volumes")(`["online",false]`) // a tab that was hidden meanwhile
}
