package create

import (
	"context"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/ccloudvm/supervisor"
	"github.com/ciaocloud/ciao/ccloudvm/workload"
	"github.com/ciaocloud/ciao/internal/hostmemory"
)

// Plan describes what [Instance] would create.
type Plan struct {
	workload.Explanation
	// QEMU is the instance's command line. It may be incomplete: a base image that has not been
	// fetched yet may come with its own kernel.
	QEMU []string `json:"qemu"`
	Host Host     `json:"host"`

	Warnings workload.Problems `json:"-"`
}

// Host says how this machine would run the instance, and how much room it has.
type Host struct {
	Accelerator   qemu.Kind `json:"accelerator"`
	NeedsMiB      int       `json:"needs_memory_mib"` // the guest's and QEMU's own
	FreeMemoryMiB int       `json:"free_memory_mib"`
	FreeDiskMiB   int       `json:"free_disk_mib"`
}

// holder is an image store that can look up an image without fetching it.
type holder interface {
	Held(r image.Request) (image.Image, bool)
}

// Preview loads, merges and checks a workload as [Instance] does, but creates nothing.
func Preview(ctx context.Context, m *instance.Manager, req state.CreateRequest) (Plan, error) {
	c := &creation{Manager: m, request: req, workspace: m.Caller.Workspace(ctx)}
	c.workspace.PackageUpgrade, c.workspace.Arch = req.PackageUpgrade, req.Arch
	if err := c.read(ctx); err != nil {
		return Plan{}, err
	}
	if err := c.dryRun(); err != nil {
		return Plan{}, err
	}
	name, err := state.ChooseName(req.Name, req.Workload, nil)
	if err != nil {
		return Plan{}, err
	}
	c.workspace.Hostname = name
	plan := Plan{Warnings: c.workload.Warnings}
	if plan.Explanation, err = c.workload.Explain(c.workspace); err != nil {
		return Plan{}, err
	}
	r, err := m.Example(name, c.workload.Spec)
	if err != nil {
		return Plan{}, err
	}
	if store, ok := m.Images.(holder); ok {
		r.Image, _ = store.Held(ImageRequest(r.Spec, req.ImagePolicy))
	}
	m.ChooseShares(ctx, r)
	accelerator, err := m.ProberFor(r.Spec).Choose(ctx, req.Accelerator)
	if err != nil {
		return plan, ccloudvm.HostError("cannot choose an accelerator", err)
	}
	plan.Host = Host{Accelerator: accelerator.Kind, NeedsMiB: r.Spec.VM.MemMiB + accelerator.OverheadMiB(r.Spec.VM.MemMiB)}
	_, plan.Host.FreeMemoryMiB = hostmemory.Allowed().MiB()
	if plan.Host.FreeDiskMiB, err = m.Layout.FreeMiB(); err != nil {
		return plan, ccloudvm.HostError("cannot use the state directory", err)
	}
	plan.QEMU, err = m.CommandLine(r, supervisor.LimitNesting(accelerator, r.Spec))
	return plan, err
}
