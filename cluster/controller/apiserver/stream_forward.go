package apiserver

import (
	"context"
	"fmt"

	"github.com/danielgtaylor/huma/v2"

	"github.com/ciaocloud/ciao/cluster/stream"
)

type forwardPort struct {
	ForTenant
	Named
	Port    int    `query:"port" required:"true" minimum:"1" maximum:"65535" doc:"TCP port"`
	Upgrade string `header:"Upgrade" doc:"websocket"`
}

func (s *Server) registerForwards(to audiences) {
	const about = "Input and output are the two directions of the connection, and a message without data ends its direction. "
	cases := s.config.Controller
	register(s, to.tenants, socket("forward-to-instance", "/instances/{ref}/forward", "Open a TCP connection to an active instance, over a WebSocket", about),
		s.forwarding(cases.OpenForward))
	service := socket("forward-to-service", "/services/{ref}/forward", "Open a TCP connection to a ready instance of a service, over a WebSocket", about)
	service.Tags = []string{"services"}
	register(s, to.tenants, service, s.forwarding(cases.OpenServiceForward))
}

func (s *Server) forwarding(open func(ctx context.Context, scope, ref string, port uint16) (stream.Conn, error)) func(context.Context, *forwardPort) (*huma.StreamResponse, error) {
	return func(ctx context.Context, in *forwardPort) (*huma.StreamResponse, error) {
		c := callOf(ctx)
		c.options, c.repeating = fmt.Sprint("port ", in.Port), true
		if err := wantsSocket(in.Upgrade, "a port is forwarded", "port-forward"); err != nil {
			return nil, err
		}
		node, err := open(ctx, scopeOf(ctx), in.Ref, uint16(in.Port))
		if err != nil {
			return nil, err
		}
		return s.joined(ctx, node), nil
	}
}
