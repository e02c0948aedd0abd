package netplugin

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster/network/netns"
	"github.com/ciaocloud/ciao/internal/pidfd"
)

// returnLimit is how long a start waits for the port of the container's previous run.
const returnLimit = 10 * time.Second

// ports moves each container's veth into its namespace at the start, and back when it exits.
// Otherwise the kernel would delete a port with its namespace, at some time during the next start.
type ports struct {
	hook Hook
	log  *slog.Logger
	own  *os.File // the network namespace of the engine and of ports that no container has

	life    context.Context
	end     context.CancelFunc
	holding sync.WaitGroup
	loans   sync.Map // a *loan by instance
}

// loan is a port in a container's namespace.
type loan struct {
	namespace os.FileInfo
	returned  chan struct{}
}

// newPorts takes over the loans of an earlier process.
func newPorts(hook Hook, log *slog.Logger) (*ports, error) {
	own, err := netns.Open("")
	if err != nil {
		return nil, err
	}
	p := &ports{hook: hook, log: log, own: own}
	p.life, p.end = context.WithCancel(context.Background())
	for _, name := range hook.records(holderSuffix) {
		var h holder
		if readRecord(name, &h) != nil {
			continue
		}
		namespace, err := os.Open(namespaceOf(h.Process.PID))
		if err != nil {
			continue // it has ended
		}
		if !h.Process.Alive() || p.hold(strings.TrimSuffix(filepath.Base(name), holderSuffix), h, namespace) != nil {
			namespace.Close()
		}
	}
	return p, nil
}

// close leaves running containers their ports.
func (p *ports) close() {
	p.end()
	p.holding.Wait()
	p.own.Close()
}

func namespaceOf(pid int) string { return fmt.Sprintf("/proc/%d/ns/net", pid) }

// admit moves the instance's veth into a process's network namespace, if it is in that container.
func (p *ports) admit(instance string, pid int) error {
	var ticket Ticket
	if err := readRecord(p.hook.record(instance, ticketSuffix), &ticket); err != nil {
		return fmt.Errorf("no start is expected: %w", err)
	}
	groups, err := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid))
	if err != nil || ticket.Container == "" || !bytes.Contains(groups, []byte(ticket.Container)) {
		return fmt.Errorf("process %d is not in the control group of container %s", pid, ticket.Container)
	}
	if earlier, lent := p.loans.Load(instance); lent {
		loan := earlier.(*loan)
		if now, err := os.Stat(namespaceOf(pid)); err == nil && os.SameFile(now, loan.namespace) {
			return nil // the runtime resolves a source more than once
		}
		select {
		case <-loan.returned:
		case <-time.After(returnLimit):
			return errors.New("the container's previous run still has the port")
		}
	}
	return p.lend(instance, ticket, pid)
}

// lend moves the port into the namespace of a process.
func (p *ports) lend(instance string, ticket Ticket, pid int) error {
	process, err := pidfd.Lookup(pid)
	if err != nil {
		return err
	}
	namespace, err := os.Open(namespaceOf(pid))
	if err != nil {
		return err
	}
	h := holder{Process: process.ID, Port: ticket.Endpoint.Port}
	if h.Index, err = plug(ticket, namespace); err == nil {
		err = writeRecord(p.hook.record(instance, holderSuffix), h)
	}
	if err == nil {
		err = p.hold(instance, h, namespace)
	}
	if err != nil {
		p.takeBack(h, namespace)
		namespace.Close()
	}
	return err
}

// hold keeps a namespace open until its process ends, and then takes the port back and closes it.
func (p *ports) hold(instance string, h holder, namespace *os.File) error {
	info, err := namespace.Stat()
	if err != nil {
		return err
	}
	l := &loan{namespace: info, returned: make(chan struct{})}
	p.loans.Store(instance, l)
	p.holding.Go(func() {
		defer close(l.returned)
		defer namespace.Close()
		defer p.loans.CompareAndDelete(instance, l) // before another namespace can get the same inode
		if h.Process.Wait(p.life) == nil {
			p.takeBack(h, namespace)
		}
	})
	return nil
}

// takeBack may fail, because the node can remove the port at any time. It makes a new one for the
// next start.
func (p *ports) takeBack(h holder, namespace *os.File) {
	if err := unplug(h, namespace, p.own); err != nil {
		p.log.Debug("did not take back a container's port", "port", h.Port, "error", err)
	}
}
