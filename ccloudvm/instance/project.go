package instance

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"slices"

	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/guestos"
	"github.com/ciaocloud/ciao/ccloudvm/state"
)

// Record returns the stored configuration of an instance.
func (m *Manager) Record(name string) (*state.Record, error) { return m.Layout.Load(name) }

// UpCommand returns the shell command that starts a project's VM with its servers. It returns ""
// if the instance has no project, or the project's directory is gone.
func (m *Manager) UpCommand(name string) string {
	r, err := m.Layout.Load(name)
	if err != nil || r.Project == nil {
		return ""
	}
	if _, err := os.Stat(r.Project.Dir); err != nil {
		return ""
	}
	if here, _ := filepath.EvalSymlinks(m.Caller.WorkDir); here == r.Project.Dir {
		return "ccloudvm up"
	}
	return "cd " + guest.Quote(r.Project.Dir) + " && ccloudvm up"
}

// StartCommand returns the shell command to suggest for an instance that is not running.
func (m *Manager) StartCommand(name string) string {
	return cmp.Or(m.UpCommand(name), "ccloudvm start "+name)
}

// Amend changes parts of a record that do not describe the machine.
func (m *Manager) Amend(ctx context.Context, name string, change func(*state.Record)) error {
	return m.locked(ctx, name, "up", func(d *Draft) error {
		change(d.Record)
		return d.Save()
	})
}

// Reshape is [Manager.Edit] for a caller that changes the record itself. diskGiB is 0 unless the
// disk is to grow.
func (m *Manager) Reshape(ctx context.Context, name string, diskGiB int, change func(*state.Record)) (later []string, err error) {
	return m.edit(ctx, name, state.Overrides{DiskGiB: diskGiB}, func(r *state.Record) error {
		had := r.Spec.VM.Mounts
		if change(r); !slices.Equal(had, r.Spec.VM.Mounts) {
			m.ChooseShares(ctx, r)
		}
		return r.CheckProjectPaths()
	})
}

// shareAndBind is [Draft.Share] for a guest that will not become a layer. It also sets the
// project's bind mounts, which saves a connection later.
func (d *Draft) shareAndBind(ctx context.Context, g *guestos.Guest, report Report) error {
	if err := d.Share(ctx, g, report); err != nil || !d.Record.HasBinds() {
		return err
	}
	// A failure is not the layer's fault, so bind repeats and reports it.
	d.bound = g.SetBinds(ctx, d.Record.User, d.Record.Project.Binds) == nil
	return nil
}

// bind gives a new guest its bind mounts. They are added after the layer is saved, because other
// projects share the layer.
func (d *Draft) bind(ctx context.Context) error {
	if d.bound || !d.Record.HasBinds() {
		return nil
	}
	g, err := d.m.Enter(ctx, d.Record.Name)
	if err != nil {
		return err
	}
	defer g.Close()
	return g.SetBinds(ctx, d.Record.User, d.Record.Project.Binds)
}
