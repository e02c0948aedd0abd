package simulate

import (
	"context"
	"io"
	"net/netip"
	"syscall"

	"github.com/ciaocloud/ciao/cluster/node/driver"
)

// EchoPort is the only open port of simulated instances. It sends back what it receives (RFC 862).
const EchoPort = 7

// Dial implements driver.Dialer.
func (d *Driver) Dial(_ context.Context, _, _ string, to netip.AddrPort) (driver.Conn, error) {
	if to.Port() != EchoPort {
		return nil, syscall.ECONNREFUSED
	}
	r, w := io.Pipe()
	return echo{r, w}, nil
}

type echo struct {
	*io.PipeReader
	sent *io.PipeWriter
}

func (e echo) Write(data []byte) (int, error) { return e.sent.Write(data) }
func (e echo) CloseWrite() error              { return e.sent.Close() }
