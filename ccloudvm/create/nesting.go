package create

import (
	"context"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/internal/arch"
)

// checkNested warns if the guest will run VMs without reliable KVM, or rejects its workload.
func (c *creation) checkNested(ctx context.Context) error {
	spec := c.workload.Spec
	if !spec.RunsVMs() {
		return nil
	}
	if guest := arch.Of(spec.VM.Architecture()); !guest.PC {
		if spec.NeedsNestedVM {
			return &ccloudvm.Error{Class: ccloudvm.ErrInvalid, Text: "the workload sets needs_nested_vm, but " + guest.Name + " guests have no nested KVM: remove the key, or use --arch amd64"}
		}
		c.phases.say(instance.Message, "warning: %s guests have no nested KVM, so VMs inside this one are very slow", guest.Name)
		return nil
	}
	a, err := c.ProberFor(spec).Choose(ctx, c.request.Accelerator)
	if err != nil {
		return ccloudvm.HostError("cannot choose an accelerator", err)
	}
	warning, err := judgeNesting(c.ProberFor(spec).Nesting(ctx, a.Kind), spec.NeedsNestedVM)
	if a.OneThread && spec.BaseImage != "debian-12" {
		warning = "with QEMU before 8.1, VMs inside an emulated guest can crash a kernel newer than Debian 12's; use a host with KVM, or a newer QEMU"
	}
	if warning != "" {
		c.phases.say(instance.Message, "warning: %s", warning)
	}
	return err
}

func judgeNesting(n qemu.Nesting, needed bool) (warning string, err error) {
	remedy := ""
	switch {
	case n.Problem == "":
		return "", nil
	case n.Fix != "":
		remedy = "; to enable it, stop all VMs and run `" + n.Fix + "`"
	case needed:
		remedy = "; use --accel tcg"
	}
	if !needed {
		return "the guest gets no KVM, so VMs inside it are very slow: " + n.Problem + remedy, nil
	}
	return "", &ccloudvm.Error{Class: ccloudvm.ErrHost, Text: "the workload needs nested virtualisation, but " + n.Problem + remedy}
}
