package forward

import (
	"bufio"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"sync"
	"syscall"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm/guest"
)

// Both sides exchange frames: a kind (1 byte), a flow (4),
// the payload's length (2) and the payload. Numbers are big-endian. An endpoint is an IPv6 or
// IPv4-mapped address (16) and a port (2).
const (
	kindListeners = 'L' // to the host: for each listener, its IP protocol (1) and its endpoint
	kindScan      = 'S' // to the guest: report the listeners now
	kindDatagram  = 'D' // to the guest: an endpoint and data; to the host: data

	headerSize   = 7
	endpointSize = 18
	maxListeners = 2048

	sendBacklog = 256 // frames
	// The agent reports at least every 15 seconds.
	silenceLimit = 2 * time.Minute
)

// Guest is a running guest; see package guestos.
type Guest interface {
	ServePorts(ctx context.Context, input io.Reader, output io.Writer) error
	DialTCP(context.Context, netip.AddrPort) (guest.Stream, error)
}

// agent is the host's end of one run of the agent.
type agent struct {
	frames chan []byte
	flows  flows
}

func newAgent() *agent { return &agent{frames: make(chan []byte, sendBacklog)} }

// send queues a frame, or drops it if the guest does not keep up.
func (a *agent) send(kind byte, flow uint32, payload []byte) {
	frame := binary.BigEndian.AppendUint32([]byte{kind}, flow)
	frame = binary.BigEndian.AppendUint16(frame, uint16(len(payload)))
	select {
	case a.frames <- append(frame, payload...):
	default:
	}
}

// run runs the agent until it fails or ctx ends, and passes on its reports. It never returns nil.
func (a *agent) run(ctx context.Context, g Guest, report func(listeners)) error {
	ctx, cancel := context.WithCancelCause(ctx)
	stdin, toAgent := io.Pipe()
	fromAgent, stdout := io.Pipe()
	context.AfterFunc(ctx, func() {
		toAgent.Close()
		fromAgent.Close()
	})
	var group sync.WaitGroup
	group.Go(func() {
		cancel(cmp.Or(g.ServePorts(ctx, stdin, stdout), errors.New("the port agent in the guest exited")))
	})
	group.Go(func() {
		for {
			select {
			case <-ctx.Done():
				return
			case frame := <-a.frames:
				toAgent.Write(frame) // fails only once ctx has ended
			}
		}
	})
	watchdog := time.AfterFunc(silenceLimit, func() {
		cancel(fmt.Errorf("the port agent in the guest was silent for %v", silenceLimit))
	})
	defer watchdog.Stop()
	cancel(a.receive(fromAgent, func(l listeners) {
		watchdog.Reset(silenceLimit)
		report(l)
	}))
	group.Wait()
	return context.Cause(ctx)
}

// receive handles the agent's output until it ends or breaks the protocol.
func (a *agent) receive(output io.Reader, report func(listeners)) error {
	r := bufio.NewReader(output)
	buffer := make([]byte, 1<<16)
	for {
		var header [headerSize]byte
		if _, err := io.ReadFull(r, header[:]); err != nil {
			return err
		}
		payload := buffer[:binary.BigEndian.Uint16(header[5:])]
		if _, err := io.ReadFull(r, payload); err != nil {
			return err
		}
		switch header[0] {
		case kindListeners:
			l, err := parseListeners(payload)
			if err != nil {
				return err
			}
			report(l)
		case kindDatagram:
			a.flows.reply(binary.BigEndian.Uint32(header[1:]), payload)
		default:
			return fmt.Errorf("the port agent in the guest sent a frame of unknown kind %#x", header[0])
		}
	}
}

func parseListeners(payload []byte) (listeners, error) {
	const size = 1 + endpointSize
	malformed := errors.New("the port agent in the guest sent a malformed list of listeners")
	if len(payload)%size != 0 || len(payload) > maxListeners*size {
		return nil, malformed
	}
	protocols := map[byte]string{syscall.IPPROTO_TCP: tcp, syscall.IPPROTO_UDP: udp}
	l := listeners{}
	for ; len(payload) > 0; payload = payload[size:] {
		p := port{protocols[payload[0]], binary.BigEndian.Uint16(payload[17:])}
		if p.protocol == "" || p.number == 0 {
			return nil, malformed
		}
		l[p] = append(l[p], netip.AddrFrom16([16]byte(payload[1:])).Unmap())
	}
	return l, nil
}

func appendEndpoint(b []byte, at netip.AddrPort) []byte {
	addr := at.Addr().As16()
	return binary.BigEndian.AppendUint16(append(b, addr[:]...), at.Port())
}
