package create

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/egress"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/state"
)

// again returns the request in a form that can be resumed from any directory.
func (c *creation) again() *state.CreateRequest {
	request := c.request
	if file := c.workload.Origin(); !strings.Contains(file, "://") && !strings.HasPrefix(file, "embedded:") {
		if full, err := filepath.Abs(file); err == nil {
			request.Workload = full
		}
	}
	return &request
}

// Resume continues the creation of an instance that was interrupted, or that failed and was kept.
// It reads the workload again and does not repeat what succeeded. After another failure the
// instance is kept, too.
//
// For a project's VM, req replaces the stored request. Otherwise only its egress allow-list is
// used.
func Resume(ctx context.Context, m *instance.Manager, name string, req state.CreateRequest, report instance.Report) (ccloudvm.Instance, error) {
	draft, err := m.Reopen(ctx, name)
	if err != nil {
		return ccloudvm.Instance{}, err
	}
	defer draft.Close()
	r := draft.Record
	switch {
	case r.Complete:
		return ccloudvm.Instance{}, &ccloudvm.Error{Class: ccloudvm.ErrState, Text: name + " is already set up: there is nothing to resume"}
	case req.Project != nil:
		r.Request, r.Project.Granted, r.Project.Agent = &req, req.Project.Granted, req.Project.Agent
	case r.Project != nil && r.Request != nil:
		return ccloudvm.Instance{}, &ccloudvm.Error{Class: ccloudvm.ErrState, Text: name + " belongs to a project: continue with " + r.ResumeCommand()}
	case r.Request == nil:
		return ccloudvm.Instance{}, &ccloudvm.Error{Class: ccloudvm.ErrState, Text: name + " was created by an older ccloudvm and cannot be resumed: delete it and create it again"}
	}
	r.Request.Keep, r.Request.Overrides.Egress = true, req.Overrides.Egress.Or(r.Request.Overrides.Egress)
	c, err := newCreation(ctx, m, *r.Request, report)
	if err != nil {
		return ccloudvm.Instance{}, err
	}
	c.record, c.draft, c.phases.list = r, draft, r.Phases
	c.guest = newProvisioning(name, draft, c.phases.pass)
	c.guest.recall()
	if c.guest.begun {
		if err := c.updateEgress(); err != nil {
			return ccloudvm.Instance{}, err
		}
	}
	r.Failure, r.Spec.Tools = "", c.workload.Spec.Tools
	r.Bind(c.request.Overrides.Secrets)
	err = draft.Save()
	if err == nil && !c.guest.begun {
		err = c.startOver(ctx)
	}
	if err == nil {
		err = c.make(ctx)
	}
	return c.done(ctx, err)
}

// updateEgress applies an edited allow-list, which may now include a host that the set-up could not
// reach.
func (c *creation) updateEgress() error {
	r, list := c.record, c.workload.Spec.VM.Egress
	if list.Restricted() != r.Spec.VM.Egress.Restricted() {
		return &ccloudvm.Error{Class: ccloudvm.ErrState,
			Text: "the egress allow-list cannot be turned on or off during a set-up: undo that change, or start over after `ccloudvm delete " + r.Name + "`"}
	}
	// The guest may have edited the workload through a mount. For a project, `up` has already asked
	// for consent.
	if added := egress.Added(r.Spec.VM.Egress, list); len(added) > 0 && r.Project == nil && len(c.request.Overrides.Egress) == 0 {
		return &ccloudvm.Error{Class: ccloudvm.ErrInvalid,
			Text: "the workload now adds " + strings.Join(added, ", ") + " to the egress allow-list: to confirm that, pass the whole list with --egress"}
	}
	r.Spec.VM.Egress = list
	return nil
}

// startOver discards a guest that did not reach the workload's commands.
func (c *creation) startOver(ctx context.Context) error {
	if err := c.draft.Abort(ctx); err != nil {
		return err
	}
	c.record.Project = c.request.Project
	return errors.Join(removeLog(&c.guest.events), removeLog(&c.guest.console), c.draft.Respecify(ctx, c.workload.Spec))
}

// removeLog removes a log of an earlier attempt, whose errors would be taken for new ones.
func removeLog(log *state.Tail) error {
	log.Offset = 0
	if err := os.Remove(log.Path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return ccloudvm.HostError("cannot remove the log of an earlier attempt", err)
	}
	return nil
}

// goOn prepares to continue in a guest that has reached the workload's commands.
func (c *creation) goOn(ctx context.Context) error {
	c.resumed = true
	if err := c.describe(); err != nil {
		return err
	}
	running, err := c.draft.Reattach(ctx)
	if err != nil {
		return err
	}
	if !running {
		return removeLog(&c.guest.console)
	}
	c.guest.run, err = c.draft.Run()
	return err
}
