package cli

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/stream"
	"github.com/ciaocloud/ciao/internal/terminal"
	"github.com/ciaocloud/ciao/internal/wait"
)

func (s *session) portForward() *cli.Command {
	var address string
	return &cli.Command{
		Name: "port-forward", ArgsUsage: "NAME PORT…", Usage: "Forward local TCP ports to an instance or service, until Ctrl-C",
		UsageText: `  ciao port-forward db 5432
  ciao port-forward web 8080:80 8443:443
  ciao port-forward web-1 :80`,
		Description: `PORT is the same number on both sides, LOCAL:PORT sets the local one, and :PORT picks a free one.
Each connection to a service goes to one of its ready instances. The port need not be published,
but the program must listen on the instance's address, not only on localhost.`,
		BashComplete: s.complete(targets{}),
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "address", Value: "localhost", Destination: &address, Usage: "listen on this IP `ADDRESS`; whoever reaches it gets in"},
		},
		Action: s.user(func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) error {
			ports, err := parseForwards(args[1:])
			if err != nil {
				return err
			}
			hosts, err := listenAddresses(address)
			if err != nil {
				return err
			}
			f, err := newForwarder(ctx, c, args[0], streams)
			if err != nil {
				return err
			}
			return f.run(ctx, hosts, ports)
		}),
	}
}

// forwardedPort is LOCAL:PORT. A local port of 0 is any free one.
type forwardedPort struct{ local, remote uint16 }

func parseForwards(args []string) (ports []forwardedPort, err error) {
	for _, arg := range args {
		local, remote, found := strings.Cut(strings.TrimSuffix(arg, "/tcp"), ":")
		if !found {
			remote = local
		}
		from, bad := strconv.ParseUint(local, 10, 16)
		to, err := strconv.ParseUint(remote, 10, 16)
		if bad != nil && local != "" || err != nil || to == 0 {
			return nil, terminal.Usage("%q is not PORT, LOCAL:PORT or :PORT, with TCP ports from 1 to 65535", arg)
		}
		ports = append(ports, forwardedPort{uint16(from), uint16(to)})
	}
	return ports, nil
}

func listenAddresses(text string) ([]netip.Addr, error) {
	if text == "localhost" {
		return []netip.Addr{netip.AddrFrom4([4]byte{127, 0, 0, 1}), netip.IPv6Loopback()}, nil
	}
	address, err := netip.ParseAddr(text)
	if err != nil {
		return nil, terminal.Usage("--address %q is neither localhost nor an IP address", text)
	}
	return []netip.Addr{address}, nil
}

// forwarder forwards connections to one instance or service.
type forwarder struct {
	name    string
	forward func(ctx context.Context, port uint16, conn stream.Duplex) error
	streams terminal.Streams
	working sync.WaitGroup
	mu      sync.Mutex // guards streams.Err
}

// newForwarder keeps the name rather than the id, so that it outlives a replacement.
func newForwarder(ctx context.Context, c *client.Client, ref string, streams terminal.Streams) (*forwarder, error) {
	found, err := targets{}.find(ctx, c, ref)
	if err != nil {
		return nil, err
	}
	f, forward := &forwarder{streams: streams}, (*client.Client).ForwardToInstance
	if found.service != nil {
		c, f.name, forward = c.ForTenant(found.service.Tenant), found.service.Name, (*client.Client).ForwardToService
	} else {
		c, f.name = c.ForTenant(found.instance.Tenant), found.instance.Name
	}
	f.forward = func(ctx context.Context, port uint16, conn stream.Duplex) error {
		return forward(c, ctx, f.name, port, conn)
	}
	return f, nil
}

// run listens on all ports or none, and serves them until ctx ends or the caller is refused.
func (f *forwarder) run(ctx context.Context, hosts []netip.Addr, ports []forwardedPort) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer f.working.Wait()
	defer cancel(nil)
	var report strings.Builder
	for _, port := range ports {
		for i, host := range hosts {
			address := netip.AddrPortFrom(host, port.local)
			listener, err := net.ListenTCP("tcp", net.TCPAddrFromAddrPort(address))
			if err != nil && i > 0 && !errors.Is(err, syscall.EADDRINUSE) {
				continue // this machine has no IPv6
			}
			if err != nil {
				return fmt.Errorf("%w: cannot listen on %s (%w); choose another local port with LOCAL:%d", cluster.ErrConflict, address, errors.Unwrap(err), port.remote)
			}
			defer listener.Close()
			port.local = uint16(listener.Addr().(*net.TCPAddr).Port)
			fmt.Fprintf(&report, "forwarding %s to %s:%d\n", netip.AddrPortFrom(host, port.local), f.name, port.remote)
			f.working.Go(func() { f.serve(ctx, listener, port.remote, cancel) })
		}
	}
	fmt.Fprint(f.streams.Out, report.String())
	<-ctx.Done()
	if err := context.Cause(ctx); !errors.Is(err, context.Canceled) {
		return err
	}
	return terminal.Silent(context.Canceled) // Ctrl-C is how it ends
}

// acceptPause follows an error of accept, such as too many open files.
const acceptPause = 100 * time.Millisecond

func (f *forwarder) serve(ctx context.Context, listener *net.TCPListener, port uint16, fail func(error)) {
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
			err := f.forward(ctx, port, conn)
			local, _ := errors.AsType[*net.OpError](err)
			switch {
			case err == nil, ctx.Err() != nil:
			case local != nil && !client.Temporary(err): // the local program has reset its connection
			case errors.Is(err, cluster.ErrPermission), errors.Is(err, cluster.ErrInvalid):
				fail(err) // no other connection would work either
			default:
				f.mu.Lock()
				defer f.mu.Unlock()
				fmt.Fprintf(f.streams.Err, "a connection to %s:%d failed: %s\n", f.name, port, terminal.Printable(err.Error()))
			}
		})
	}
}
