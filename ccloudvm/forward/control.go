package forward

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/internal/wait"
)

// ErrNoForwarder means that nothing listens on the control socket.
var ErrNoForwarder = errors.New("no port forwarder is running")

// answerLimit bounds each wait for the forwarder.
const answerLimit = 2*qemuLimit + scanLimit

// A request is the one JSON message of a client on the control socket. The answer is a [Report].
// Holds and localhost forwards last until the client closes its side, so they cannot outlive it.
type request struct {
	Edit      bool           `json:"edit,omitempty"`
	Hold      []qemu.Forward `json:"hold,omitempty"`
	Localhost Localhost      `json:"localhost,omitempty"`
}

// Run serves the control socket and retries blocked ports until ctx ends.
func (f *Forwarder) Run(ctx context.Context, socket string) error {
	os.Remove(socket) // of a killed predecessor
	listener, err := net.Listen("unix", socket)
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { listener.Close() })
	var group sync.WaitGroup
	defer group.Wait()
	group.Go(func() { f.retry(ctx) })
	for ctx.Err() == nil {
		conn, err := listener.Accept()
		if err != nil {
			wait.Sleep(ctx, retryEvery)
			continue
		}
		group.Go(func() { f.answer(ctx, conn) })
	}
	return nil
}

func (f *Forwarder) answer(ctx context.Context, conn net.Conn) {
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	var req request
	if json.NewDecoder(conn).Decode(&req) != nil {
		return
	}
	lasting := req.Edit || req.Localhost != nil
	if lasting {
		f.update(func() { req.Localhost, f.holds[&req] = f.grant(req.Localhost), true })
	}
	report := f.report()
	report.Granted = req.Localhost
	json.NewEncoder(conn).Encode(report)
	if !lasting {
		return
	}
	io.Copy(io.Discard, conn)
	f.update(func() {
		delete(f.holds, &req)
		f.reload()
	})
	f.scan(ctx)
}

// List asks the forwarder at the control socket for its forwards.
func List(ctx context.Context, socket string) (Report, error) {
	conn, report, err := ask(ctx, socket, request{})
	if err == nil {
		conn.Close()
	}
	return report, err
}

// Hold makes the forwarder let go of the host ports of the given forwards, on all addresses, so
// that the caller can change QEMU's rules and the configuration. release returns when the forwarder
// has applied the new configuration. Without a forwarder both do nothing.
func Hold(ctx context.Context, socket string, forwards []qemu.Forward) (release func(), err error) {
	conn, _, err := ask(ctx, socket, request{Edit: true, Hold: forwards})
	if errors.Is(err, ErrNoForwarder) {
		return func() {}, nil
	}
	if err != nil {
		return nil, err
	}
	return func() {
		defer conn.Close()
		defer context.AfterFunc(ctx, func() { conn.Close() })()
		conn.SetDeadline(time.Now().Add(answerLimit))
		conn.CloseWrite()
		io.Copy(io.Discard, conn)
	}, nil
}

func ask(ctx context.Context, socket string, req request) (*net.UnixConn, Report, error) {
	var report Report
	conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: socket, Net: "unix"})
	if err != nil {
		return nil, report, fmt.Errorf("%w: %w", ErrNoForwarder, err)
	}
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	conn.SetDeadline(time.Now().Add(answerLimit))
	if err = json.NewEncoder(conn).Encode(req); err == nil {
		err = json.NewDecoder(conn).Decode(&report)
	}
	if err != nil {
		conn.Close()
		return nil, report, fmt.Errorf("the port forwarder does not answer: %w", err)
	}
	return conn, report, nil
}
