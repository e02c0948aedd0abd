package create

import (
	"context"
	"fmt"
	"slices"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/hostmemory"
)

// Several turns one request into count requests, for NAME-1 and so on. It fails before any work if
// they cannot all succeed.
func Several(ctx context.Context, m *instance.Manager, req state.CreateRequest, count int) ([]state.CreateRequest, error) {
	names, err := m.Layout.Names()
	if err != nil {
		return nil, err
	}
	base, err := state.ChooseName(req.Name, req.Workload, nil)
	if err != nil {
		return nil, err
	}
	list := make([]state.CreateRequest, count)
	for i := range list {
		list[i] = req
		if list[i].Name, err = state.ChooseName(fmt.Sprintf("%s-%d", base, i+1), req.Workload, names); err != nil {
			return nil, err
		}
	}
	plan, err := Preview(ctx, m, req)
	if err != nil {
		return nil, err
	}
	vm := plan.Spec.VM
	if vm.HostIP != "" || vm.QEMUPort != 0 || slices.ContainsFunc(vm.Ports, func(p ccloudvm.Port) bool { return p.HostIP != "" }) {
		return nil, &ccloudvm.Error{Class: ccloudvm.ErrInvalid, Text: "instances cannot share a port at a fixed address: omit the address, so that each has its own"}
	}
	if total, available := hostmemory.Machine().MiB(); available > 0 && vm.MemMiB*count > available {
		return nil, &ccloudvm.Error{Class: ccloudvm.ErrHost, Text: fmt.Sprintf(
			"%d instances need %d MiB of memory and this host has %d MiB free (of %d): use a smaller --mem or --count", count, vm.MemMiB*count, available, total)}
	}
	return list, nil
}
