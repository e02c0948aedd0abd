package cli

import (
	"context"
	"net/netip"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/cli/internal/portforward"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/stream"
	"github.com/ciaocloud/ciao/internal/terminal"
)

func (s *session) portForward() *cli.Command {
	var address string
	var stdio bool
	return &cli.Command{
		Name: "port-forward", ArgsUsage: "NAME PORT…", Usage: "Forward local TCP ports to an instance or service, until Ctrl-C",
		UsageText: `  ciao port-forward db 5432
  ciao port-forward web 8080:80 8443:443
  ciao port-forward web-1 :80
  ciao port-forward --stdio vm 22`,
		Description: `PORT is the same number on both sides, LOCAL:PORT sets the local one, and :PORT picks a free one.
Each connection to a service goes to one of its ready instances. The port need not be published,
but the program must listen on the instance's address, not only on localhost.`,
		BashComplete: s.complete(targets{}),
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "address", Value: "localhost", Destination: &address, Usage: "listen on this IP `ADDRESS`; whoever reaches it gets in"},
			&cli.BoolFlag{Name: "stdio", Destination: &stdio, Usage: "forward standard input and output instead, as a ProxyCommand of ssh"},
		},
		Action: s.user(func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) error {
			ports, err := parseForwards(args[1:])
			if err != nil {
				return err
			}
			if stdio && (len(ports) > 1 || strings.Contains(args[1], ":") || address != "localhost") {
				return terminal.Usage("--stdio opens no local port; give one PORT, and no --address")
			}
			hosts, err := listenAddresses(address)
			if err != nil {
				return err
			}
			f, err := newForwarder(ctx, c, targets{}.resolve(ctx, s, c, args[0]), streams)
			if err != nil {
				return err
			}
			if stdio {
				return f.Pipe(ctx, ports[0].Remote, streams.In)
			}
			return f.Run(ctx, hosts, ports)
		}),
	}
}

func parseForwards(args []string) (ports []portforward.Port, err error) {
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
		ports = append(ports, portforward.Port{Local: uint16(from), Remote: uint16(to)})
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

// newForwarder keeps the name rather than the id, so that it outlives a replacement.
func newForwarder(ctx context.Context, c *client.Client, ref string, streams terminal.Streams) (*portforward.Forwarder, error) {
	found, err := targets{}.find(ctx, c, ref)
	if err != nil {
		return nil, err
	}
	f, forward := &portforward.Forwarder{Out: streams.Out, Err: streams.Err}, (*client.Client).ForwardToInstance
	if found.service != nil {
		c, f.Name, forward = c.ForTenant(found.service.Tenant), found.service.Name, (*client.Client).ForwardToService
	} else {
		c, f.Name = c.ForTenant(found.instance.Tenant), found.instance.Name
	}
	f.Forward = func(ctx context.Context, port uint16, conn stream.Duplex) error {
		return forward(c, ctx, f.Name, port, conn)
	}
	return f, nil
}
