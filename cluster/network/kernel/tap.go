package kernel

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/network/netns"
)

// tunDevice is where taps are opened (tuntap(4)).
const tunDevice = "/dev/net/tun"

// OpenTap opens a port of kind tap. If Apply has not made it yet, the tap is parked: it passes no
// frames until Apply wants it, and it disappears when it is closed. Packets have a header that
// leaves checksums and segmentation to the machine's device (IFF_VNET_HDR).
func (n *Node) OpenTap(_ context.Context, name string) (*os.File, error) {
	namespace, err := netns.Open(n.Namespace())
	if err != nil {
		return nil, fmt.Errorf("%w: open the tap %s: %w", cluster.ErrUnavailable, name, err)
	}
	defer namespace.Close()
	var tap *os.File
	err = netns.Inside(namespace, func() error {
		tap, err = openTap(tunDevice, name)
		return err
	})
	return tap, err
}

func openTap(device, name string) (*os.File, error) {
	fd, err := unix.Open(device, unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w: this node does not have %s, which virtual machines need for their network; load the kernel module tun there", cluster.ErrUnavailable, device)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: open %s: %w", cluster.ErrUnavailable, device, err)
	}
	tap := os.NewFile(uintptr(fd), name)
	request, err := unix.NewIfreq(name)
	if err == nil {
		request.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI | unix.IFF_VNET_HDR)
		err = unix.IoctlIfreq(fd, unix.TUNSETIFF, request)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("%w: take the tap %s: %w", cluster.ErrUnavailable, name, err), tap.Close())
	}
	return tap, nil
}
