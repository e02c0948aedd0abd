package instance

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/forward"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/workload"
)

// Project records what an instance got from a project file (package project).
type Project struct {
	// Dir is the directory that owns the instance; it is empty in a cloned VM. DirID identifies
	// it after a move.
	Dir   string `json:"dir"`
	DirID string `json:"dir_id"`
	// GuestDir is the directory's path in the guest unless the file chooses one. A move keeps it.
	GuestDir string `json:"guest_dir"`
	Machine  string `json:"machine,omitempty"`
	Network  string `json:"network,omitempty"` // of the project's machines
	// Granted are the requests that the user has consented to.
	Granted []string `json:"granted,omitempty"`
	// Applied is the spec of the last up. Its host paths contain no symbolic links.
	Applied ccloudvm.Spec `json:"applied"`
	Config  string        `json:"config"` // digest of the cloud-config that set the guest up
	Binds   []Bind        `json:"binds,omitempty"`
	// Localhost has the ports that up has reported. It is nil unless the file has that key.
	Localhost forward.Localhost `json:"localhost,omitzero"`
	// DevContainer is the project's devcontainer.json that run and connect enter.
	DevContainer string `json:"devcontainer,omitempty"`
	// Detected is the digest of the file that up last derived for a directory without one.
	Detected string `json:"detected,omitempty"`
	// HostShare keeps the default size from changing with the host's load.
	HostShare workload.Size `json:"host_share,omitzero"`
	// Pending is set until the guest has the packages, tools and binds.
	Pending bool `json:"pending,omitempty"`
	// Retooled is set once the tools have differed from those of the set-up.
	Retooled bool `json:"retooled,omitempty"`
	// Starting is set until a start by `ccloudvm up` has succeeded.
	Starting bool `json:"starting,omitempty"`
}

// Bind is a bind mount within the guest.
type Bind struct {
	From     string `json:"from"`
	To       string `json:"to"`
	ReadOnly bool   `json:"read_only,omitempty"`
}

// Record returns the stored configuration of an instance.
func (m *Manager) Record(name string) (*Record, error) { return m.load(name) }

// UpCommand returns the shell command that starts a project's VM with its servers. It returns ""
// if the instance has no project, or the project's directory is gone.
func (m *Manager) UpCommand(name string) string {
	r, err := m.load(name)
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

// Orphaned says that the directory of a project's VM is gone, with the remedy. Otherwise it returns
// "".
func (r *Record) Orphaned() string {
	if r.Project == nil || r.Project.Dir == "" {
		return ""
	}
	if _, err := os.Stat(r.Project.Dir); !os.IsNotExist(err) {
		return ""
	}
	return fmt.Sprintf("its directory %q is gone: run `ccloudvm up` where it is now, or discard the VM and its disk with `ccloudvm delete %s`", r.Project.Dir, r.Name)
}

// StartCommand returns the shell command to suggest for an instance that is not running.
func (m *Manager) StartCommand(name string) string {
	return cmp.Or(m.UpCommand(name), "ccloudvm start "+name)
}

// Amend changes parts of a record that do not describe the machine.
func (m *Manager) Amend(ctx context.Context, name string, change func(*Record)) error {
	return m.onDisk(ctx, name, "up", func(r *Record, _ *qemu.Monitor) error {
		change(r)
		return m.save(r)
	})
}

// Reshape is [Manager.Edit] for a caller that changes the record itself. diskGiB is 0 unless the
// disk is to grow.
func (m *Manager) Reshape(ctx context.Context, name string, diskGiB int, change func(*Record)) (later []string, err error) {
	return m.edit(ctx, name, Overrides{DiskGiB: diskGiB}, func(r *Record) error {
		had := r.Spec.VM.Mounts
		if change(r); !slices.Equal(had, r.Spec.VM.Mounts) {
			m.ChooseShares(ctx, r)
		}
		return r.checkProjectPaths()
	})
}

// checkProjectPaths refuses the paths of a project file that no longer lead where they did when the
// user consented.
func (r *Record) checkProjectPaths() error {
	if r.Project == nil {
		return nil
	}
	var paths []string
	for _, m := range r.Project.Applied.VM.Mounts {
		if slices.ContainsFunc(r.Spec.VM.Mounts, func(has ccloudvm.Mount) bool { return has.Path == m.Path }) {
			paths = append(paths, m.Path)
		}
	}
	for _, d := range r.Project.Applied.VM.Drives {
		paths = append(paths, d.Path)
	}
	for _, path := range paths {
		if now, err := filepath.EvalSymlinks(path); err != nil || now != path {
			remedy := "run `ccloudvm up` in the project"
			if !r.Complete { // a set-up cannot continue with other mounts
				remedy = "delete this unfinished VM and " + remedy
			}
			return &ccloudvm.Error{Class: ccloudvm.ErrState, Text: fmt.Sprintf(
				"%s uses %q, which was moved or replaced by a symbolic link: put it back, or %s", r.Name, path, remedy)}
		}
	}
	return nil
}

// checkProjectIdle refuses to suspend a project's VM while programs run in its mounts. Trying to
// unmount would also detect them, but would briefly take the guest_only directories away from a
// server.
func (m *Manager) checkProjectIdle(ctx context.Context, r *Record) error {
	mounted, _ := templateMounts(r.Shares)
	if r.Project == nil || len(mounted) == 0 {
		return nil
	}
	var paths []string
	for _, s := range mounted {
		paths = append(paths, s.InGuest())
	}
	client, err := m.Enter(ctx, r.Name)
	if err != nil {
		return err
	}
	defer client.Close()
	out, err := AsRoot(ctx, client, "busy.sh", nil, paths...)
	if err != nil {
		return guestError(err, "cannot list the programs in %s: %v", r.Name, err)
	}
	if out == "" {
		return nil
	}
	return &ccloudvm.Error{Class: ccloudvm.ErrState, Text: fmt.Sprintf(
		"%s cannot be suspended while a mounted directory is in use by %.200s: end these programs, which may be the project's servers, or shut the VM down with `ccloudvm stop %[1]s`",
		r.Name, strings.ReplaceAll(strings.TrimSpace(out), "\n", ", "))}
}

func (r *Record) hasBinds() bool { return r.Project != nil && len(r.Project.Binds) > 0 }

// SetBinds replaces the guest's bind mounts with binds. It deletes no data.
func SetBinds(ctx context.Context, client *guest.Client, user string, binds []Bind) error {
	words := []string{user}
	for _, b := range binds {
		mode := "rw"
		if b.ReadOnly {
			mode = "ro"
		}
		words = append(words, b.From, b.To, inFstab(b.From)+" "+inFstab(b.To)+" none bind,nofail,"+mode)
	}
	if _, err := AsRoot(ctx, client, "binds.sh", nil, words...); err != nil {
		return guestError(err, "cannot change the project's directories in the guest: %v", err)
	}
	return nil
}

// ShareAndBind is [Draft.Share] for a guest that will not become a layer. It also sets the
// project's bind mounts, which saves a login later.
func (d *Draft) ShareAndBind(ctx context.Context, client *guest.Client, report Report) error {
	if err := d.Share(ctx, client, report); err != nil || !d.Record.hasBinds() {
		return err
	}
	// A failure is not the layer's fault, so bind repeats and reports it.
	d.bound = SetBinds(ctx, client, d.Record.User, d.Record.Project.Binds) == nil
	return nil
}

// bind gives a new guest its bind mounts. They are added after the layer is saved, because other
// projects share the layer.
func (d *Draft) bind(ctx context.Context) error {
	if d.bound || !d.Record.hasBinds() {
		return nil
	}
	client, err := d.m.Enter(ctx, d.Record.Name)
	if err != nil {
		return err
	}
	defer client.Close()
	return SetBinds(ctx, client, d.Record.User, d.Record.Project.Binds)
}
