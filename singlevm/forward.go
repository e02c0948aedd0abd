package singlevm

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/hint"
	"github.com/ciaocloud/ciao/internal/wait"
)

// forwardPatience covers a move of the floating address.
const forwardPatience = 30 * time.Second

// Forward relays ports 80 and 443 of the machine's loopback addresses to the floating address. The
// nodes listen in their own namespaces, and names below localhost lead only to loopback.
func (s *Setup) Forward(ctx context.Context, log *slog.Logger) error {
	listeners, err := listenOnLoopback()
	if err != nil {
		return err
	}
	defer closeAll(listeners)
	for _, listener := range listeners {
		go forward(ctx, listener, net.JoinHostPort(IngressAddress, strconv.Itoa(listener.Addr().(*net.TCPAddr).Port)), log)
	}
	<-ctx.Done()
	return nil
}

// listenOnLoopback opens all of the ports or none.
func listenOnLoopback() (listeners []*net.TCPListener, err error) {
	for _, port := range []uint16{cluster.IngressHTTPPort, cluster.IngressHTTPSPort} {
		for _, address := range []netip.Addr{netip.AddrFrom4([4]byte{127, 0, 0, 1}), netip.IPv6Loopback()} {
			listener, err := net.ListenTCP("tcp", net.TCPAddrFromAddrPort(netip.AddrPortFrom(address, port)))
			switch {
			case err == nil:
				listeners = append(listeners, listener)
			case errors.Is(err, syscall.EADDRINUSE):
				closeAll(listeners)
				return nil, fmt.Errorf("%w: another program has port %d of localhost, which --ingress needs; "+
					"stop the one that `%s` shows, or use --ingress=false and open the address that `ciao compose up` prints",
					cluster.ErrConflict, port, hint.Sudo(fmt.Sprintf("ss -ltnp 'sport = :%d'", port)))
			case address.Is4(): // the machine may lack IPv6
				closeAll(listeners)
				return nil, err
			}
		}
	}
	return listeners, nil
}

func closeAll(listeners []*net.TCPListener) {
	for _, listener := range listeners {
		listener.Close()
	}
}

// forward relays the listener's connections to target until ctx ends.
func forward(ctx context.Context, listener *net.TCPListener, target string, log *slog.Logger) {
	dialer := net.Dialer{Timeout: forwardPatience}
	for ctx.Err() == nil {
		near, err := listener.AcceptTCP()
		if err != nil { // such as too many open files
			wait.Sleep(ctx, 100*time.Millisecond)
			continue
		}
		go func() {
			defer near.Close()
			far, err := dialer.DialContext(ctx, "tcp", target)
			if err != nil {
				log.Warn("cannot reach the ingress", "error", err)
				return
			}
			defer far.Close()
			var upload sync.WaitGroup
			upload.Go(func() { relay(far.(*net.TCPConn), near) })
			relay(near, far.(*net.TCPConn))
			upload.Wait()
		}()
	}
}

// relay copies one direction. It passes an error on as a reset, so that a truncated response does
// not look complete.
func relay(to, from *net.TCPConn) {
	if _, err := io.Copy(to, from); err == nil {
		_ = to.CloseWrite() // the other direction notices a closed peer
		return
	}
	_ = to.SetLinger(0)
	to.Close()
}
