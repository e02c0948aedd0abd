package guestos

import (
	"context"
	"io"

	"github.com/ciaocloud/ciao/ccloudvm/guestd"
)

// ServePorts runs the guest's half of the port forwarder until its input or ctx ends.
func (g *Guest) ServePorts(ctx context.Context, input io.Reader, output io.Writer) error {
	return g.do(ctx, guestd.Call{Operation: "ports", Stdin: input, Stdout: output})
}

// ServeFileEvents runs the guest's half of package watch until its input or ctx ends.
func (g *Guest) ServeFileEvents(ctx context.Context, maxOpenFiles int, input io.Reader, output io.Writer) error {
	return g.do(ctx, guestd.Call{Operation: "watch", Arguments: object{"max_open_files": maxOpenFiles}, Stdin: input, Stdout: output})
}
