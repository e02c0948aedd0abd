// Package portforward serves local TCP ports whose connections lead to an instance or service.
package portforward

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/stream"
	"github.com/ciaocloud/ciao/internal/terminal"
	"github.com/ciaocloud/ciao/internal/wait"
)

// Port is a forwarded port. A Local of 0 is any free one.
type Port struct{ Local, Remote uint16 }

// Forwarder forwards connections to one instance or service.
type Forwarder struct {
	Name    string // of the instance or service
	Forward func(ctx context.Context, port uint16, conn stream.Duplex) error
	Out     io.Writer // gets the addresses, once all are open
	Err     io.Writer // gets a line for each failed connection

	working sync.WaitGroup
	mu      sync.Mutex // guards Err
}

// Run listens on all ports or none, and serves them until ctx ends or the caller is refused.
func (f *Forwarder) Run(ctx context.Context, hosts []netip.Addr, ports []Port) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer f.working.Wait()
	defer cancel(nil)
	var report strings.Builder
	for _, port := range ports {
		for i, host := range hosts {
			address := netip.AddrPortFrom(host, port.Local)
			listener, err := net.ListenTCP("tcp", net.TCPAddrFromAddrPort(address))
			if err != nil && i > 0 && !errors.Is(err, syscall.EADDRINUSE) {
				continue // this machine has no IPv6
			}
			if err != nil {
				return fmt.Errorf("%w: cannot listen on %s (%w); choose another local port with LOCAL:%d", cluster.ErrConflict, address, errors.Unwrap(err), port.Remote)
			}
			defer listener.Close()
			port.Local = uint16(listener.Addr().(*net.TCPAddr).Port)
			fmt.Fprintf(&report, "forwarding %s to %s:%d\n", netip.AddrPortFrom(host, port.Local), f.Name, port.Remote)
			f.working.Go(func() { f.serve(ctx, listener, port.Remote, cancel) })
		}
	}
	fmt.Fprint(f.Out, report.String())
	<-ctx.Done()
	if err := context.Cause(ctx); !errors.Is(err, context.Canceled) {
		return err
	}
	return terminal.Silent(context.Canceled) // Ctrl-C is how it ends
}

// acceptPause follows an error of accept, such as too many open files.
const acceptPause = 100 * time.Millisecond

func (f *Forwarder) serve(ctx context.Context, listener *net.TCPListener, port uint16, fail func(error)) {
	for {
		conn, err := listener.AcceptTCP()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			_ = wait.Sleep(ctx, acceptPause)
			continue
		}
		f.working.Go(func() {
			err := f.Forward(ctx, port, conn)
			local, _ := errors.AsType[*net.OpError](err)
			switch {
			case err == nil, ctx.Err() != nil:
			case local != nil && !client.Temporary(err): // the local program has reset its connection
			case errors.Is(err, cluster.ErrPermission), errors.Is(err, cluster.ErrInvalid):
				fail(err) // no other connection would work either
			default:
				f.mu.Lock()
				defer f.mu.Unlock()
				fmt.Fprintf(f.Err, "a connection to %s:%d failed: %s\n", f.Name, port, terminal.Printable(err.Error()))
			}
		})
	}
}
