package qemu

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"github.com/digitalocean/go-qemu/qmp"
)

// maxBefore is how many lines may come before QEMU's banner.
const maxBefore = 100

// Dial connects to the QMP socket at path and takes part in the handshake. It gives up with
// [ErrUnresponsive] when ctx, or ten seconds, pass without an answer.
func Dial(ctx context.Context, path string) (*Monitor, error) {
	return DialWithin(ctx, path, CallLimit)
}

// DialWithin is like [Dial], but uses limit as the timeout of the handshake and of each later
// command on the returned monitor.
func DialWithin(ctx context.Context, path string, limit time.Duration) (*Monitor, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	var d net.Dialer
	conn, err := d.DialContext(ctx, "unix", path)
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded) {
		err = fmt.Errorf("%w: %w", ErrUnresponsive, err)
	}
	if err != nil {
		return nil, fmt.Errorf("connect to QEMU: %w", err)
	}
	m, err := Connect(ctx, conn)
	if err != nil {
		return nil, fmt.Errorf("QMP handshake with %s: %w", path, err)
	}
	m.limit = limit
	return m, nil
}

// Connect is the handshake of [Dial] on an open connection, which it takes over.
func Connect(ctx context.Context, conn net.Conn) (*Monitor, error) {
	m := &Monitor{
		conn: conn, limit: CallLimit, write: make(chan struct{}, 1), pending: make(map[string]chan message),
		events: newEvents(), ended: make(chan struct{}),
	}
	stop := context.AfterFunc(ctx, func() { conn.SetDeadline(time.Unix(1, 0)) })
	reader := bufio.NewReader(conn)
	err := m.greet(reader)
	if !stop() && err == nil {
		err = ctx.Err()
	}
	if err != nil {
		conn.Close()
		return nil, timedOut(ctx, err)
	}
	go m.read(reader)
	return m, nil
}

// greet reads the banner and negotiates capabilities, before the reader runs.
func (m *Monitor) greet(r *bufio.Reader) error {
	var banner struct {
		QMP *struct {
			Version qmp.Version `json:"version"`
		}
	}
	for n := 0; banner.QMP == nil; n++ {
		if n > maxBefore {
			return errors.New("this is not a QMP socket")
		}
		line, err := readLine(r)
		if err != nil {
			return err
		}
		_ = json.Unmarshal(line, &banner) // or it is what an earlier client did not live to hear
	}
	m.Version = banner.QMP.Version
	if _, err := m.conn.Write([]byte(`{"execute":"qmp_capabilities","id":"0"}` + "\n")); err != nil {
		return err
	}
	for {
		line, err := readLine(r)
		if err != nil {
			return err
		}
		var reply message
		if json.Unmarshal(line, &reply) != nil || string(reply.ID) != `"0"` {
			continue // an event, or the reply to an earlier client
		}
		if reply.Error != nil {
			reply.Error.Command = "qmp_capabilities"
			return reply.Error
		}
		if reply.Return != nil {
			return nil
		}
	}
}

// timedOut distinguishes silence from a call that the caller cancelled.
func timedOut(ctx context.Context, err error) error {
	var n net.Error
	switch {
	case errors.Is(ctx.Err(), context.Canceled):
		return context.Cause(ctx)
	case errors.Is(ctx.Err(), context.DeadlineExceeded), errors.As(err, &n) && n.Timeout():
		return ErrUnresponsive
	}
	return err
}

// readLine reads one message. The result is the caller's to keep.
func readLine(r *bufio.Reader) ([]byte, error) {
	var line []byte
	for {
		part, err := r.ReadSlice('\n')
		if len(line)+len(part) > maxMessage {
			return nil, fmt.Errorf("a message of more than %d MiB", maxMessage>>20)
		}
		line = append(line, part...)
		if !errors.Is(err, bufio.ErrBufferFull) {
			return line, err
		}
	}
}
