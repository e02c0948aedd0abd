package instance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/forward"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/state"
)

// Ports reports the static and automatic forwards of an instance.
func (m *Manager) Ports(ctx context.Context, name string) (forward.Report, error) {
	r, err := m.Layout.Load(name)
	if err != nil {
		return forward.Report{}, err
	}
	static := state.Forwards(r.Address, r.Spec.VM.Ports)
	if _, running := m.Layout.Process(name); !running {
		return forward.Describe(static, func(qemu.Forward) string { return name + " is not running" }), nil
	}
	report, err := forward.List(ctx, m.Layout.Socket(name, state.PortsSocket))
	if !errors.Is(err, forward.ErrNoForwarder) {
		return report, forwarderError(name, err)
	}
	problem := fmt.Sprintf("its supervisor was killed; run `ccloudvm start %s`", name)
	if state.Held(m.Layout.File(name, state.SupervisorLockFile)) {
		problem = fmt.Sprintf("its supervisor forwards no ports, as in older versions; run `ccloudvm restart %s`", name)
	}
	report = forward.Describe(static, func(f qemu.Forward) string {
		if forward.Bindable(f) == nil { // the supervisor had borrowed it
			return problem
		}
		return ""
	})
	report.Limited = problem
	return report, nil
}

// OnLocalhost is [forward.OnLocalhost] for an instance.
func (m *Manager) OnLocalhost(ctx context.Context, name string, wanted forward.Localhost) (got forward.Localhost, release func(), err error) {
	got, release, err = forward.OnLocalhost(ctx, m.Layout.Socket(name, state.PortsSocket), wanted)
	return got, release, forwarderError(name, err)
}

func forwarderError(name string, err error) error {
	if err == nil {
		return nil
	}
	return &ccloudvm.Error{Class: ccloudvm.ErrState, Cause: err, Text: fmt.Sprintf("%v; run `ccloudvm restart %s`", err, name)}
}

// portChange is the difference between two lists of static forwards.
type portChange struct {
	opened, closed []qemu.Forward
	bySupervisor   bool // it has the ports instead of QEMU, and takes them from the saved record
}

// preparePorts checks that the new ports of r can be bound. It keeps the supervisor off the ports
// that change until release is called, which also makes it apply the record as saved by then.
func (m *Manager) preparePorts(ctx context.Context, r *state.Record, before ccloudvm.VM) (change portChange, release func(), err error) {
	after := r.Spec.VM
	opened, closed := except(after.Ports, before.Ports), except(before.Ports, after.Ports)
	change = portChange{opened: state.Forwards(r.Address, opened), closed: state.Forwards(r.Address, closed)}
	run, _ := m.Layout.Run(r.Name)
	change.bySupervisor = run.Netstack
	if len(opened)+len(closed) == 0 && before.ForwardsAutomatically() == after.ForwardsAutomatically() {
		return change, func() {}, nil
	}
	if release, err = forward.Hold(ctx, m.Layout.Socket(r.Name, state.PortsSocket), slices.Concat(change.opened, change.closed)); err != nil {
		return change, nil, forwarderError(r.Name, err)
	}
	// QEMU may still have a port that only moves to another address.
	opened = slices.DeleteFunc(opened, func(p ccloudvm.Port) bool {
		return slices.ContainsFunc(closed, func(old ccloudvm.Port) bool { return state.SameHostPort(old, p) })
	})
	if err := checkAddress(r.Address, opened); err != nil {
		release()
		return change, nil, err
	}
	return change, release, nil
}

// apply changes the forwards of a running machine: all of them, or none.
func (c portChange) apply(ctx context.Context, monitor *qemu.Monitor) (err error) {
	if c.bySupervisor {
		return nil
	}
	var undo []func(context.Context) error
	defer func() {
		if err != nil {
			for _, back := range slices.Backward(undo) {
				err = errors.Join(err, back(context.WithoutCancel(ctx)))
			}
		}
	}()
	for _, f := range c.closed {
		// A killed supervisor may have left it borrowed.
		if err := monitor.RemoveForward(ctx, f); err != nil && !errors.Is(err, qemu.ErrNoForward) {
			return ccloudvm.HostError("cannot close "+f.Host.String(), err)
		}
		undo = append(undo, func(ctx context.Context) error { return monitor.AddForward(ctx, f) })
	}
	for _, f := range c.opened {
		if err := monitor.AddForward(ctx, f); err != nil {
			return ccloudvm.HostError(fmt.Sprintf("cannot bind %s; choose another host port", f.Host), err)
		}
		undo = append(undo, func(ctx context.Context) error { return monitor.RemoveForward(ctx, f) })
	}
	return nil
}

// closePorts removes static forwards from a record by host port and protocol. Among several, it
// prefers the one with the given address.
func closePorts(r *state.Record, closed []ccloudvm.Port) error {
	ports := slices.Clone(r.Spec.VM.Ports)
	for _, c := range closed {
		at := slices.IndexFunc(ports, func(p ccloudvm.Port) bool {
			return state.SameHostPort(p, c) && state.Where(r.Address, p) == state.Where(r.Address, c)
		})
		if at < 0 {
			at = slices.IndexFunc(ports, func(p ccloudvm.Port) bool { return state.SameHostPort(p, c) })
		}
		if at < 0 {
			return &ccloudvm.Error{Class: ccloudvm.ErrNotFound, Text: fmt.Sprintf(
				"%s has no static forward of host port %d/%s; see `ccloudvm port list %[1]s`", r.Name, c.Host, cmp.Or(c.Protocol, ccloudvm.TCP))}
		}
		if ports[at].IsSSH() {
			return &ccloudvm.Error{Class: ccloudvm.ErrInvalid, Text: fmt.Sprintf("port %d cannot be removed: ccloudvm reaches %s through it", c.Host, r.Name)}
		}
		ports = slices.Delete(ports, at, at+1)
	}
	r.Spec.VM.Ports = ports
	return nil
}
