package netstack

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/network/ipv4"
	"gvisor.dev/gvisor/pkg/tcpip/transport/tcp"
	"gvisor.dev/gvisor/pkg/waiter"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/internal/duplex"
	"github.com/ciaocloud/ciao/internal/wait"
)

const (
	// dialLimit is how long a client of a forward waits for a guest that is booting or paused.
	dialLimit = 75 * time.Second
	// attemptLimit ends an attempt before TCP's back-off would delay the login to a booting guest.
	attemptLimit = 3 * time.Second
	acceptPause  = 100 * time.Millisecond
)

// forwards are the host's ports that lead to the guest, like the hostfwd rules of QEMU.
type forwards struct {
	setting sync.Mutex
	set     []qemu.Forward // by SetForwards, even if they have been removed since

	mu   sync.Mutex
	open map[qemu.Forward]io.Closer
}

// SetForwards applies the difference between a list and that of the previous call. It leaves the
// other forwards alone, which package forward may have borrowed. The next call retries a failure.
func (s *Stack) SetForwards(list []qemu.Forward) error {
	f := &s.forwards
	f.setting.Lock()
	defer f.setting.Unlock()
	f.set = slices.DeleteFunc(f.set, func(old qemu.Forward) bool {
		gone := !slices.Contains(list, old)
		if gone {
			_ = s.RemoveForward(s.ctx, old) // it may be borrowed
		}
		return gone
	})
	var errs []error
	for _, wanted := range list {
		if slices.Contains(f.set, wanted) {
			continue
		}
		if err := s.AddForward(s.ctx, wanted); err != nil {
			errs = append(errs, err)
			continue
		}
		f.set = append(f.set, wanted)
	}
	return errors.Join(errs...)
}

// AddForward opens a port of the host. A UDP port is only reserved, for package forward to borrow.
func (s *Stack) AddForward(_ context.Context, forward qemu.Forward) (err error) {
	f := &s.forwards
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.open[forward] != nil {
		return nil
	}
	var socket io.Closer
	if forward.Protocol == "udp" {
		socket, err = net.ListenPacket("udp4", forward.Host.String())
	} else {
		socket, err = net.Listen("tcp4", forward.Host.String())
	}
	if err != nil {
		return err
	}
	if listener, ok := socket.(net.Listener); ok {
		go s.acceptClients(listener, forward.Guest)
	}
	f.open[forward] = socket
	return nil
}

// RemoveForward is like [qemu.Monitor.RemoveForward].
func (s *Stack) RemoveForward(_ context.Context, forward qemu.Forward) error {
	f := &s.forwards
	f.mu.Lock()
	defer f.mu.Unlock()
	socket := f.open[forward]
	if socket == nil {
		return qemu.ErrNoForward
	}
	delete(f.open, forward)
	return socket.Close()
}

func (s *Stack) acceptClients(listener net.Listener, port uint16) {
	for {
		client, err := listener.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		} else if err != nil {
			_ = wait.Sleep(s.ctx, acceptPause) // Close also closes the listener
			continue
		}
		select {
		case s.incoming <- struct{}{}:
			go func() {
				defer func() { <-s.incoming }()
				s.relayClient(client, port)
			}()
		default:
			client.Close()
		}
	}
}

func (s *Stack) relayClient(client net.Conn, port uint16) {
	defer client.Close()
	for began := time.Now(); time.Since(began) < dialLimit; {
		server, err := s.dial(port)
		if err == nil {
			duplex.Join(s.ctx, client, server)
			server.finish(s.ctx)
		}
		if !errors.Is(err, context.DeadlineExceeded) {
			return
		}
	}
}

// dial connects from the router's address to a port of the guest.
func (s *Stack) dial(port uint16) (*conn, error) {
	ctx, cancel := context.WithTimeout(s.ctx, attemptLimit)
	defer cancel()
	queue := new(waiter.Queue)
	endpoint, err := s.tcp.NewEndpoint(tcp.ProtocolNumber, ipv4.ProtocolNumber, queue)
	if err != nil {
		return nil, asError(err)
	}
	entry, ended := waiter.NewChannelEntry(waiter.WritableEvents)
	queue.EventRegister(&entry)
	defer queue.EventUnregister(&entry)
	if err = endpoint.Bind(tcpip.FullAddress{NIC: nic, Addr: fromNetip(router)}); err == nil {
		err = endpoint.Connect(tcpip.FullAddress{NIC: nic, Addr: fromNetip(guest), Port: port})
	}
	if _, started := err.(*tcpip.ErrConnectStarted); started {
		select {
		case <-ended:
			err = endpoint.LastError()
		case <-ctx.Done():
			endpoint.Close()
			return nil, ctx.Err()
		}
	}
	if err != nil {
		endpoint.Close()
		return nil, asError(err)
	}
	return newConn(queue, endpoint), nil
}
