package instance

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
)

// again is the request with which a creation can be resumed from anywhere.
func (c *creation) again() *CreateRequest {
	request := c.request
	if file := c.workload.Origin(); !strings.Contains(file, "://") && !strings.HasPrefix(file, "embedded:") {
		if full, err := filepath.Abs(file); err == nil {
			request.Workload = full
		}
	}
	return &request
}

// waysOut says what can be done with an instance whose creation was interrupted.
func waysOut(r *Record) string {
	if r.Request == nil {
		return "delete it"
	}
	return fmt.Sprintf("`ccloudvm create --resume %s` goes on, or delete it", r.Name)
}

// Resume goes on with the creation of an instance that failed and was kept, or was interrupted, and
// returns when the workload is set up. It reads the workload again. What succeeded is not done
// again. A failure leaves the instance as it is, so that it can be tried again.
func (m *Manager) Resume(ctx context.Context, name string, report Report) (ccloudvm.Instance, error) {
	held, r, err := m.take(ctx, name, "create")
	if err != nil {
		return ccloudvm.Instance{}, err
	}
	defer held.release()
	switch {
	case r.Complete:
		return ccloudvm.Instance{}, &ccloudvm.Error{Class: ccloudvm.ErrState, Text: name + " was set up to its end: there is nothing to resume"}
	case r.Request == nil:
		return ccloudvm.Instance{}, &ccloudvm.Error{Class: ccloudvm.ErrState, Text: name + " was made by an older ccloudvm, which did not keep what it takes to go on: delete it and create it again"}
	}
	// A prune that began before the instance was locked must end first.
	if err := m.allocate(ctx, func([]string) error { return nil }); err != nil {
		return ccloudvm.Instance{}, err
	}
	r.Request.Keep = true
	c, err := m.creation(ctx, *r.Request, report)
	if err != nil {
		return ccloudvm.Instance{}, err
	}
	c.record, c.lock, c.phases.list = r, held, r.Phases
	c.guest = m.provisioning(name, c.phases.pass)
	c.guest.recall()
	r.Failure = ""
	err = m.save(r)
	if err == nil && !c.guest.begun {
		err = c.startOver(ctx)
	}
	if err == nil {
		err = c.make(ctx)
	}
	return c.done(ctx, err)
}

// startOver removes a guest that did not come to the workload's commands.
func (c *creation) startOver(ctx context.Context) error {
	name := c.record.Name
	if _, err := c.halt(ctx, name, qemu.Limits{Quit: quitLimit}); err != nil {
		return err
	}
	c.dismiss(ctx, name)
	if err := c.Layout.forget(name); err != nil {
		return hostError("cannot forget the memory of "+name, err)
	}
	c.record.Spec, c.record.Layer, c.record.MAC, c.record.MachineID = c.workload.Spec, "", "", ""
	c.guest.events.offset = 0
	return errors.Join(c.remove(eventsFile), c.newConsole(),
		c.allocate(ctx, func(names []string) error { return c.attach(c.record, names) }))
}

// newConsole removes what a machine that is off wrote on its console, which says that it is broken.
func (c *creation) newConsole() error {
	c.guest.console.offset = 0
	return c.remove(consoleFile)
}

func (c *creation) remove(file string) error {
	if err := os.Remove(c.Layout.file(c.record.Name, file)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return hostError("cannot remove what an earlier try left", err)
	}
	return nil
}

// goOn finds out what it takes to go on in a guest that came to the workload's commands.
func (c *creation) goOn(ctx context.Context) error {
	c.resumed = true
	user, err := guest.EnsureKey(c.Layout.KeyFile(), "ccloudvm")
	if err != nil {
		return hostError("cannot read the key of your instances", err)
	}
	c.workspace.PublicKey = user.PublicLine
	if err := c.describe(); err != nil {
		return err
	}
	running, err := c.clearAway(ctx, c.record.Name)
	if err != nil {
		return err
	}
	if !running {
		return c.newConsole()
	}
	// It may be paused, or without a supervisor.
	if _, err := c.resume(ctx, c.record); err != nil && !errors.Is(err, ccloudvm.ErrState) {
		return err
	}
	c.guest.run, err = c.Layout.run(c.record.Name)
	return err
}
