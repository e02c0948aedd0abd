package vm

import (
	"context"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
)

// consoleDial bounds the connection to the console of a QEMU that accepts none.
const consoleDial = 5 * time.Second

// Console implements driver.Consoler. It connects to the guest's first serial port. Output that
// nobody saw is in the log.
func (d *Driver) Console(ctx context.Context, id string, seat driver.Seat) error {
	c := d.carrier(id)
	if !cluster.ValidID(id) || !c.Has(machineFile) {
		return fmt.Errorf("%w: this node does not have instance %s", cluster.ErrNotFound, id)
	}
	running, err := c.Running()
	if err == nil && !running {
		err = fmt.Errorf("%w: the virtual machine is not running; start it first", cluster.ErrConflict)
	}
	if err != nil {
		return driver.Classify(err)
	}
	return d.consoles.Serve(ctx, id, seat, func(ctx context.Context) error {
		conn, err := c.dialConsole(ctx, d.Scaled(consoleDial))
		if err != nil {
			return driver.Classify(fmt.Errorf("connect to the console: %w", err))
		}
		return converse(ctx, conn, seat)
	})
}

func (c carrier) dialConsole(ctx context.Context, limit time.Duration) (conn net.Conn, err error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err = c.short(consoleFile, func(path string) error {
		conn, err = new(net.Dialer).DialContext(ctx, "unix", path)
		return err
	})
	return conn, err
}

// converse copies both directions until QEMU or ctx ends, and closes the connection. It does not
// wait for a user who does not read, because somebody else may be waiting for the console.
func converse(ctx context.Context, conn net.Conn, seat driver.Seat) error {
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	go func() { // the reader of the input cannot be interrupted; a write ends with the connection
		_, _ = io.Copy(conn, seat.Input) // the other direction reports a broken connection
	}()
	printed := make(chan error, 1)
	go func() {
		writeTracker := &writeTracker{w: seat.Output}
		// a QEMU that is killed resets the connection, which is a normal end as well
		_, _ = io.Copy(writeTracker, conn)
		printed <- writeTracker.err
	}()
	select {
	case err := <-printed:
		if ctx.Err() == nil {
			return err
		}
	case <-ctx.Done():
	}
	return context.Cause(ctx)
}

// writeTracker marks errors of writing, to tell them from errors of reading.
type writeTracker struct {
	w   io.Writer
	err error
}

func (t *writeTracker) Write(data []byte) (n int, err error) {
	n, t.err = t.w.Write(data)
	return n, t.err
}

// maxOutput bounds each of the two files with the output of a guest's console, in bytes.
const maxOutput = 4 << 20

// Logs implements driver.Logger. The log has what the guest printed on its serial console, and
// QEMU's own errors.
func (d *Driver) Logs(ctx context.Context, id string, lines int, follow bool, w io.Writer) error {
	return d.withLog(id, func(c carrier) error { return c.Logs(ctx, lines, follow, w) })
}

// TimedLogs implements driver.TimedLogger.
func (d *Driver) TimedLogs(ctx context.Context, id string, q driver.LogQuery, emit func([]driver.LogChunk) error) error {
	return d.withLog(id, func(c carrier) error { return c.TimedLogs(ctx, q, emit) })
}

func (d *Driver) withLog(id string, read func(carrier) error) error {
	c := d.carrier(id)
	if !c.Has(machineFile) {
		return fmt.Errorf("%w: this node does not have instance %s", cluster.ErrNotFound, id)
	}
	return read(c)
}
