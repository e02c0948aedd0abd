package instance

import (
	"net/netip"
	"path/filepath"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guestos"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/ccloudvm/supervisor"
	"github.com/ciaocloud/ciao/ccloudvm/workload"
)

// Describe fills in what templates see of the instance.
func Describe(r *state.Record, ws *workload.Workspace) {
	ws.Hostname, ws.UUID, ws.Arch = r.Name, r.UUID, r.Arch().Name
	if r.Address.IsLoopback() {
		ws.HostIP = r.Address.String()
	}
	ws.Mounts, ws.Synced = templateMounts(r.Shares)
	ws.Networks = r.Attachments()
}

// TemplateMount returns a mount as templates see it when the guest mounts it.
func TemplateMount(m ccloudvm.Mount) workload.Mount { return guestos.GuestMount(m, ccloudvm.Backend9P) }

// Example returns a record with placeholders for what only [Manager.Reserve] decides.
func (m *Manager) Example(name string, spec ccloudvm.Spec) (*state.Record, error) {
	r := &state.Record{Name: name, Spec: spec, UUID: uuid.Nil.String(), Address: netip.MustParseAddr("127.0.0.2"), SearchDomains: m.Caller.SearchDomains}
	names, err := m.Layout.Names()
	if err != nil {
		return nil, err
	}
	return r, m.attach(r, names)
}

// CommandLine returns the QEMU command that would run a record's machine.
func (m *Manager) CommandLine(r *state.Record, accelerator qemu.Accelerator) ([]string, error) {
	vm, err := supervisor.Machine(r, m.Layout, accelerator, filepath.Join(m.Layout.Dir(r.Name), "run"))
	if err != nil {
		return nil, err
	}
	arguments, err := vm.Args()
	return append([]string{r.Arch().QEMU}, arguments...), err
}
