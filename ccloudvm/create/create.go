// Package create makes new instances. It reads and checks a workload, gets the base image, follows
// the set-up in the guest and caches the result as a layer, from which later instances start. It
// reaches the machine only through an [instance.Draft].
package create

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/gitcopy"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/layer"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/ccloudvm/workload"
)

// Instance creates an instance and returns when its workload is set up. Unless req.Keep is set, a
// failure or a cancellation leaves nothing behind.
func Instance(ctx context.Context, m *instance.Manager, req state.CreateRequest, report instance.Report) (ccloudvm.Instance, error) {
	c, err := newCreation(ctx, m, req, report)
	if err != nil {
		return ccloudvm.Instance{}, err
	}
	if err := c.reserve(ctx); err != nil {
		return ccloudvm.Instance{}, err
	}
	defer c.draft.Close()
	if usual, _ := state.ChooseName(req.Name, req.Workload, nil); usual != c.record.Name && req.Throwaway == nil && req.Project == nil {
		c.phases.say(instance.Message, "instance %s exists, so this one is named %s", usual, c.record.Name)
	}
	c.guest = newProvisioning(c.record.Name, c.draft, c.phases.pass)
	ctx, stop := m.UntilPaused(ctx, c.record.Name)
	defer stop()
	return c.done(ctx, c.make(ctx))
}

// newCreation reads a request and rejects what cannot work, before anything is created.
func newCreation(ctx context.Context, m *instance.Manager, req state.CreateRequest, report instance.Report) (*creation, error) {
	c := &creation{Manager: m, request: req, began: time.Now(), phases: phases{report: report}}
	if _, err := m.Caller.Settings(); err != nil {
		return nil, err
	}
	go m.Caller.Authorities() // slow to read, and needed later
	c.workspace = m.Caller.Workspace(ctx)
	c.workspace.PackageUpgrade, c.workspace.Arch = req.PackageUpgrade, req.Arch
	if req.Copy != "" {
		c.workspace.Checkout = "" // the workload ciao would mount it
	}
	if err := c.load(ctx); err != nil {
		return nil, err
	}
	for _, warning := range c.workload.Warnings {
		c.phases.say(instance.Message, "warning: %s", warning)
	}
	return c, nil
}

// done returns the result of a creation, and undoes it if it failed.
func (c *creation) done(ctx context.Context, err error) (ccloudvm.Instance, error) {
	for _, refusal := range c.Layout.EgressLog(c.record.Name).Since(c.began) {
		c.phases.say(instance.Message, "warning: %s", refusal)
	}
	if err != nil {
		if !c.guest.shown && (errors.Is(err, ccloudvm.ErrGuest) || errors.Is(err, ccloudvm.ErrTimeout)) {
			c.guest.showComplaints()
		}
		return ccloudvm.Instance{}, c.undo(instance.EndedBy(ctx, err, c.phases.current()))
	}
	return c.Get(ctx, c.record.Name)
}

// creation is the state of one running create command.
type creation struct {
	*instance.Manager
	request   state.CreateRequest
	began     time.Time
	workload  *workload.Workload
	workspace workload.Workspace
	record    *state.Record
	host      guest.Key
	phases    phases
	draft     *instance.Draft
	cache     *downloads       // serves the guest during the set-up
	guest     *provisioning    // the progress of the set-up
	userData  []byte           // the rendered cloud-config
	accessed  []ccloudvm.Mount // by the set-up
	parent    *layer.Layer     // the layer that the instance booted from, or nil
	resumed   bool             // an earlier attempt had begun the commands
}

// read loads the workload, and chooses the proxy that its templates see.
func (c *creation) read(ctx context.Context) error {
	if err := errors.Join(c.proxies(ccloudvm.VM{}), c.readWorkload(ctx)); err != nil || !c.workload.Spec.VM.Egress.Restricted() {
		return err
	}
	// A sandbox must not get the caller's proxy. If a template put it into the spec, load it again.
	inSpec := func(proxy string) bool { return proxy != "" && strings.Contains(fmt.Sprint(c.workload.Spec), proxy) }
	stale := inSpec(c.workspace.HTTPProxy) || inSpec(c.workspace.HTTPSProxy)
	if err := c.proxies(c.workload.Spec.VM); err != nil || !stale {
		return err
	}
	return c.readWorkload(ctx)
}

// readWorkload loads the workload and applies the request's changes to it.
func (c *creation) readWorkload(ctx context.Context) error {
	if c.workload = c.request.Loaded; c.workload != nil {
		return nil
	}
	w, err := workload.Load(ctx, c.Workloads, c.request.Workload, c.workspace)
	if err != nil {
		return err
	}
	for _, config := range c.request.CloudInit {
		if err := w.Add(config, c.workspace); err != nil {
			return err
		}
	}
	if c.request.Throwaway != nil {
		instance.WithoutSharedAddresses(&w.Spec.VM)
	}
	if c.request.Copy != "" {
		instance.WithoutWrites(&w.Spec, c.request.Copy)
	}
	if err := c.request.Overrides.Apply(w, c.workspace.User); err != nil {
		return err
	}
	c.workload = w
	return workload.Check(w.Spec, w.Origins)
}

// load reads the workload and checks that this host can run it.
func (c *creation) load(ctx context.Context) error {
	if err := c.read(ctx); err != nil {
		return err
	}
	if err := c.checkForeign(); err != nil {
		return err
	}
	w := c.workload
	if top := c.request.Copy; top != "" && !slices.Contains(w.Spec.Packages, "git-lfs") && gitcopy.UsesLFS(ctx, top) {
		w.Spec.Packages = append(slices.Clip(w.Spec.Packages), "git-lfs")
	}
	return errors.Join(c.Check(w.Spec.VM), c.CheckSecrets(w.Spec.VM.Egress, c.request.Overrides.Secrets), c.checkPrograms(), c.dryRun(), c.checkNested(ctx))
}

// CheckConfig returns the error that a creation would report for the workload's cloud-config.
func CheckConfig(m *instance.Manager, w *workload.Workload, ws workload.Workspace) error {
	return (&creation{Manager: m, workload: w, workspace: ws}).dryRun()
}

// dryRun renders the cloud-config with placeholders, so that a broken one is rejected before any
// work.
func (c *creation) dryRun() error {
	example, err := c.Example("name", c.workload.Spec)
	if err != nil {
		return err
	}
	ws := c.workspace
	instance.Describe(example, &ws)
	ws.PublicKey, ws.Packages = "ssh-ed25519 AAAA", c.workload.Spec.Packages
	for _, mount := range c.workload.Spec.VM.Mounts {
		ws.Mounts = append(ws.Mounts, instance.TemplateMount(mount))
	}
	_, err = render(c.workload, ws, guest.Key{}, "token", "")
	return err
}

// reserve takes the instance's name, lock and addresses.
func (c *creation) reserve(ctx context.Context) (err error) {
	c.record = &state.Record{
		Name:          c.request.Name,
		Workload:      c.request.Workload,
		Request:       c.again(),
		Project:       c.request.Project,
		Spec:          c.workload.Spec,
		User:          c.workspace.User,
		SearchDomains: c.Caller.SearchDomains,
		HostZone:      c.workload.Spec.Tools != nil || c.request.Project != nil,
		Accelerator:   c.request.Accelerator,
		Throwaway:     c.request.Throwaway,
	}
	if top := c.request.Copy; top != "" {
		c.record.Copy = &gitcopy.Copy{Dir: top, GuestDir: top}
	}
	c.record.Bind(c.request.Overrides.Secrets)
	c.draft, err = c.Reserve(ctx, c.record)
	return err
}

// undo removes the instance, or records the failure if the instance is to be kept.
func (c *creation) undo(cause error) error {
	name := c.record.Name
	if c.request.Keep {
		look := "see `ccloudvm logs " + name + "`"
		if c.phases.current() == toolsPhase {
			look = "open a shell with `ccloudvm connect " + name + "`"
		}
		c.phases.end(true)
		if t := c.record.Throwaway; t != nil {
			t.Owner = ""
		}
		c.record.Failure, c.record.Phases = strings.Split(cause.Error(), "\n")[0], c.phases.list
		return errors.Join(fmt.Errorf("%w\nThe instance was kept: %s, continue with %s or remove it with `ccloudvm delete %s`", cause, look, c.record.ResumeCommand(), name), c.draft.Save())
	}
	return c.draft.Discard(cause)
}
