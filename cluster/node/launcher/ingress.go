package launcher

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/cluster/stream"
)

// Ingress is the node's side of the HTTPS ingress.
type Ingress interface {
	// Restore reads the saved state, and returns what that needs of the node's network.
	Restore() (enabled bool, ports []network.Port)
	// Run works until ctx ends. It calls connect when it needs something else, which returns after
	// the network has been applied. The port of a subnet without paths is made when these arrive.
	Run(ctx context.Context, connect func(ctx context.Context, enabled bool, ports []network.Port) error)
	// Serve speaks to the leader until its stream ends.
	Serve(ctx context.Context, updates io.Reader, statuses io.Writer) error
	// Requests writes the newest requests of a service.
	Requests(ctx context.Context, service string, most int, to io.Writer) error
}

// ingressPorts is what the ingress needs of the fabric.
type ingressPorts struct {
	enabled bool
	ports   []network.Port
}

// allPorts are those of the instances and of the ingress. f.mu is held.
func (f *fabric) allPorts() []network.Port {
	if len(f.ingress.ports) == 0 {
		return f.ports
	}
	return slices.Concat(f.ports, f.ingress.ports)
}

// setIngress replaces the ingress's ports, and returns their subnets that have no paths.
func (f *fabric) setIngress(enabled bool, ports []network.Port) (unknown []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.ingress = ingressPorts{enabled, ports}
	for _, port := range ports {
		if _, known := f.subnets[port.Subnet]; !known {
			unknown = append(unknown, port.Subnet)
		}
	}
	return unknown
}

// startIngress must come before the fabric's first Apply, which would remove the links of a proxy
// that has outlived the previous launcher.
func (l *Launcher) startIngress(ctx context.Context) {
	if l.config.Ingress == nil {
		return
	}
	l.fabric.setIngress(l.config.Ingress.Restore())
	l.group.Go(func() { l.config.Ingress.Run(ctx, l.connectIngress) })
}

func (l *Launcher) connectIngress(ctx context.Context, enabled bool, ports []network.Port) error {
	if unknown := l.fabric.setIngress(enabled, ports); len(unknown) > 0 {
		l.outbox.missingPaths(unknown)
	}
	return l.fabric.converge(ctx)
}

func (l *Launcher) serveIngress(ctx context.Context, wanted payload.Ingress, ends stream.Ends) error {
	switch {
	case l.config.Ingress == nil:
		return fmt.Errorf("%w: this node cannot serve the ingress; choose another with `ciao update ingress`", cluster.ErrInvalid)
	case wanted.Service != "":
		return l.config.Ingress.Requests(ctx, wanted.Service, wanted.Lines, ends.Output)
	}
	return l.config.Ingress.Serve(ctx, ends.Input, ends.Output)
}
