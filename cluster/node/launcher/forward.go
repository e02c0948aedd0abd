package launcher

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"syscall"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/stream"
)

// forwardDial bounds the connection to one address, before the time scale.
const forwardDial = 5 * time.Second

// forward connects a stream to the first of the addresses that accepts, from a CNCI.
func (l *Launcher) forward(ctx context.Context, d driver.Driver, cnci string, f payload.Forward, ends stream.Ends) (err error) {
	dialer, able := d.(driver.Dialer)
	if !able || len(f.Addresses) == 0 {
		return fmt.Errorf("%w: instances of kind %s cannot forward connections", cluster.ErrInvalid, d.Kind())
	}
	for _, address := range f.Addresses {
		dialling, done := context.WithTimeout(ctx, l.config.scaled(forwardDial))
		conn, failure := dialer.Dial(dialling, cnci, network.SubnetLink, netip.AddrPortFrom(address, f.Port))
		done()
		if err = failure; err == nil {
			return ends.Relay(ctx, conn)
		}
	}
	if errors.Is(err, syscall.ECONNREFUSED) {
		return fmt.Errorf("%w: port %d refused the connection; the program must listen on the instance's address, not only on localhost", cluster.ErrUnavailable, f.Port)
	}
	return fmt.Errorf("%w: cannot connect to port %d: %w", cluster.ErrUnavailable, f.Port, err)
}
