package vm

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

const (
	agentPort = "org.qemu.guest_agent.0"
	agentWait = 10 * time.Second // for its first answer
	// limit on the bytes read per connection, because the guest is untrusted
	maxAgentBytes = 64 << 10
	// agentDelimiter is invalid in JSON, so it resets the agent's parser, and marks the start of
	// its answer
	agentDelimiter = 0xff
)

// agent is a connection to the QEMU guest agent. The port may hold stale data from earlier
// connections.
type agent struct {
	net.Conn
	reader *bufio.Reader
}

// dialAgent connects to the agent, and discards stale data until the agent answers.
func (d *Driver) dialAgent(ctx context.Context, c carrier) (*agent, error) {
	limited, cancel := context.WithTimeout(ctx, d.Scaled(agentWait))
	defer cancel()
	var conn net.Conn
	err := c.short(agentFile, func(path string) (err error) {
		conn, err = new(net.Dialer).DialContext(limited, "unix", path)
		return err
	})
	if err != nil {
		return nil, err
	}
	a := newAgent(conn)
	if a.synchronize(limited) != nil {
		conn.Close()
		return nil, fmt.Errorf("%w: the guest agent does not answer; start qemu-guest-agent in the guest, or remove snapshot.guest_agent", cluster.ErrConflict)
	}
	return a, nil
}

func newAgent(conn net.Conn) *agent {
	return &agent{conn, bufio.NewReader(io.LimitReader(conn, maxAgentBytes))}
}

func (a *agent) synchronize(ctx context.Context) error {
	defer context.AfterFunc(ctx, func() { a.Close() })()
	id := rand.Int32()
	if _, err := fmt.Fprintf(a, `%s{"execute":"guest-sync-delimited","arguments":{"id":%d}}`+"\n", []byte{agentDelimiter}, id); err != nil {
		return err
	}
	for {
		line, err := a.reader.ReadBytes('\n')
		if err != nil {
			return err
		}
		var answer struct{ Return *int32 }
		if json.Unmarshal(line[bytes.LastIndexByte(line, agentDelimiter)+1:], &answer) == nil && answer.Return != nil && *answer.Return == id {
			return nil
		}
	}
}

// call runs a command without arguments.
func (a *agent) call(ctx context.Context, command string) error {
	defer context.AfterFunc(ctx, func() { a.Close() })()
	var answer struct {
		Return json.RawMessage
		Error  *struct{ Desc string }
	}
	_, err := fmt.Fprintf(a, `{"execute":%q}`+"\n", command)
	if err == nil {
		err = json.NewDecoder(a.reader).Decode(&answer)
	}
	switch {
	case err == nil && answer.Error != nil:
		return fmt.Errorf("%w: the guest agent refused %s: %.200q", cluster.ErrConflict, command, answer.Error.Desc)
	case err != nil, answer.Return == nil:
		return fmt.Errorf("%w: the guest agent gave no valid answer to %s", cluster.ErrConflict, command)
	}
	return nil
}
