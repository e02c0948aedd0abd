package cnci

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/internal/statefile"
	"github.com/ciaocloud/ciao/internal/wait"
)

const (
	exceptionsFile = "exceptions.json" // the newest exceptions, for a restart while the member is down
	redialEvery    = 500 * time.Millisecond
	// maxExceptionsBytes bounds a message of the member, which is less privileged than the agent.
	maxExceptionsBytes = 100 * network.MaxExceptions
)

// memberLink passes exceptions from the machine's member of an edge to Run, and reports back.
type memberLink struct {
	received chan *network.Exceptions // unbuffered

	mu     sync.Mutex
	conn   net.Conn // nil while there is none
	report []byte   // the latest, which each new connection gets
}

// follow keeps a connection to the member until ctx ends.
func (a *Agent) follow(ctx context.Context) {
	for {
		if conn, err := a.config.DialMember(ctx); err == nil {
			if err := a.member.read(ctx, conn); err != nil && ctx.Err() == nil {
				a.config.Log.Warn("lost the connection to the edge's member; keeping its exceptions", "err", err)
			}
		}
		if wait.Sleep(ctx, redialEvery) != nil {
			return
		}
	}
}

func (m *memberLink) read(ctx context.Context, conn net.Conn) error {
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	m.update(func() { m.conn = conn })
	defer m.update(func() { m.conn = nil })
	lines := bufio.NewScanner(conn)
	lines.Buffer(nil, maxExceptionsBytes)
	for lines.Scan() {
		exceptions := new(network.Exceptions)
		if err := json.Unmarshal(lines.Bytes(), exceptions); err != nil {
			return err
		}
		select {
		case m.received <- exceptions:
		case <-ctx.Done():
		}
	}
	return lines.Err()
}

// update makes a change, and sends the latest report.
func (m *memberLink) update(change func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if change(); m.conn == nil || m.report == nil {
		return
	}
	_ = m.conn.SetWriteDeadline(time.Now().Add(time.Second))
	if _, err := m.conn.Write(m.report); err != nil {
		_ = m.conn.Close() // the next connection gets the report
	}
}

// ownExceptions returns the exceptions if they are for the CNCI's tenant.
func (a *Agent) ownExceptions() *network.Exceptions {
	if a.exceptions == nil || a.wanted == nil || a.exceptions.Tenant != a.wanted.Tenant {
		return nil
	}
	return a.exceptions
}

// except stores and applies new exceptions.
func (a *Agent) except(ctx context.Context, exceptions *network.Exceptions) {
	before := a.ownExceptions()
	a.exceptions = exceptions
	now := a.ownExceptions()
	if a.wanted != nil && (before == now || before != nil && now != nil && before.Version == now.Version) {
		return
	}
	err := os.MkdirAll(a.config.Directory, 0o700)
	if err == nil {
		err = statefile.WriteJSON(filepath.Join(a.config.Directory, exceptionsFile), exceptions, false)
	}
	if err != nil {
		a.config.Log.Warn("cannot store the exceptions; the member sends them again after a restart", "err", err)
	}
	a.renew(ctx)
}

func (a *Agent) loadExceptions() {
	stored, err := statefile.ReadJSON[*network.Exceptions](filepath.Join(a.config.Directory, exceptionsFile))
	if err == nil {
		a.exceptions = stored
	} else if !errors.Is(err, fs.ErrNotExist) {
		a.config.Log.Warn("starting without the stored exceptions; the member sends them again", "err", err)
	}
}

// reportExceptions tells the member what has just been applied.
func (a *Agent) reportExceptions(applied network.CNCI) {
	if applied.Exceptions == nil {
		return
	}
	report, ports := network.ExceptionsReport{Version: applied.Exceptions.Version, WayOut: a.facts.WayOut}, applied.MachinePorts()
	for _, u := range a.facts.Unpublished {
		delete(ports, u.Port)
	}
	for port := range ports {
		report.Published = append(report.Published, port)
	}
	line, _ := json.Marshal(report) // it has only text and numbers
	a.member.update(func() { a.member.report = append(line, '\n') })
}
