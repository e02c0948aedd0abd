package create

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/workload"
	"github.com/ciaocloud/ciao/internal/arch"
)

// checkForeign rejects what a guest of another architecture cannot have.
func (c *creation) checkForeign() error {
	spec := c.workload.Spec
	guest, host := spec.VM.Architecture(), arch.Host().Name
	switch {
	case guest == host:
	case c.request.Accelerator == "kvm":
		return &ccloudvm.Error{Class: ccloudvm.ErrInvalid, Text: fmt.Sprintf("an %s host can only emulate an %s guest: omit --accel kvm", host, guest)}
	case len(spec.Programs)+len(spec.Images) > 0:
		return &ccloudvm.Error{Class: ccloudvm.ErrInvalid, Text: fmt.Sprintf(
			"the workload gives the guest this host's %s programs or images, which do not run on %s: create it for %[1]s, or run `ccloudvm create debian-12 --arch %[2]s` and install ciao's %[2]s package there", host, guest)}
	}
	return nil
}

// checkPrograms rejects a workload whose programs are missing.
func (c *creation) checkPrograms() error {
	var missing []string
	for _, name := range c.workload.Spec.Programs {
		if !regular(c.program(name)) && c.source(name) == "" {
			missing = append(missing, name)
		}
	}
	if len(missing) == 0 {
		return nil
	}
	return &ccloudvm.Error{Class: ccloudvm.ErrHost, Text: fmt.Sprintf(
		"the workload needs the programs %s, which are not beside ccloudvm in %s: put them there; for ciao's, use the ccloudvm of the full archive, https://github.com/ciaocloud/ciao/releases/latest/download/ciao-linux-%s.tar.gz",
		strings.Join(missing, ", "), filepath.Dir(c.Caller.Program), arch.Host().Name)}
}

// programs shares copies of the workload's programs with the guest. Their own directory may hold
// anything, so it is not shared.
func (c *creation) programs(ctx context.Context) error {
	names := c.record.Spec.Programs
	if len(names) == 0 {
		return nil
	}
	folder := filepath.Join(c.Layout.Dir(c.record.Name), ccloudvm.ProgramsTag)
	if err := os.MkdirAll(folder, 0o755); err != nil {
		return ccloudvm.HostError("cannot create the directory for the guest's programs", err)
	}
	for _, name := range names {
		if err := c.install(ctx, name); err != nil {
			return err
		}
		if err := copyProgram(c.program(name), filepath.Join(folder, name)); err != nil {
			return ccloudvm.HostError("cannot copy a program for the guest", err)
		}
	}
	vm := &c.record.Spec.VM
	vm.Mounts = workload.MergeMounts(vm.Mounts, []ccloudvm.Mount{{Tag: ccloudvm.ProgramsTag, Path: folder, ReadOnly: true}})
	return nil
}

func copyProgram(from, to string) error {
	source, err := os.Open(from)
	if err != nil {
		return err
	}
	defer source.Close()
	copied, err := os.OpenFile(to, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o755)
	if err != nil {
		return err
	}
	defer copied.Close()
	if _, err := io.Copy(copied, source); err != nil {
		return err
	}
	return copied.Close()
}
