package cnci

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"syscall"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/network/netns"
	"github.com/ciaocloud/ciao/cluster/node/driver"
)

var _ driver.Dialer = (*Driver)(nil)

// Dial implements driver.Dialer. Without the binding to a link, a CNCI that has no route to its
// subnet yet would dial the same address on the underlay.
func (d *Driver) Dial(ctx context.Context, id, link string, to netip.AddrPort) (driver.Conn, error) {
	described, err := d.carrier(id).describe()
	if err != nil {
		return nil, fmt.Errorf("%w: CNCI %s is not running; try again", cluster.ErrUnavailable, id)
	}
	dialer := net.Dialer{Control: func(_, _ string, socket syscall.RawConn) (err error) {
		if failure := socket.Control(func(fd uintptr) { err = syscall.BindToDevice(int(fd), link) }); failure != nil {
			return failure
		}
		return err
	}}
	var conn *net.TCPConn
	err = netns.InsidePath(described.Namespace, func() (err error) {
		conn, err = dialer.DialTCP(ctx, "tcp", netip.AddrPort{}, to)
		return err
	})
	if err != nil {
		return nil, err
	}
	return conn, nil
}
