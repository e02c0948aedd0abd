package project

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/gofrs/flock"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guestos"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/state"
)

// Options connect [Project.Up] to the user.
type Options struct {
	// Request says how new VMs are created. The project supplies the workload.
	Request state.CreateRequest
	// Adopt names the VMs that this project takes over from other directories.
	Adopt []string
	// Restart restarts the servers and Compose's containers.
	Restart bool
	// Copy gives new VMs a clone of the checkout instead of a mount. nil repeats the last choice.
	Copy *bool
	// Env has variables for the commands.
	Env map[string]string
	// Offer reports whether the user consents to something optional. It asks only if isNew is set.
	Offer func(request string, isNew bool) bool
	// Ask returns an error unless the user consents to the requests.
	Ask func(requests []string) error
	// Say prints a line, which may contain text of the file.
	Say func(format string, args ...any)
	// Show shows the progress of long work.
	Show func(work func(instance.Report) (ccloudvm.Instance, error)) error
	// InGuest connects to a VM's guest, and calls work.
	InGuest func(ctx context.Context, name string, work func(context.Context, *guestos.Guest) error) error
	// Stderr receives the output of the project's commands.
	Stderr io.Writer
}

// stepLimit bounds a command, an installation and the wait for another up.
const stepLimit = state.SetUpLimit

func limited(ctx context.Context, what string) (context.Context, context.CancelFunc) {
	limit := instance.Limit(ctx, stepLimit)
	return context.WithTimeoutCause(ctx, limit, ccloudvm.TimeoutError("%s did not end within %v; allow more with --timeout", what, limit))
}

// Up makes the project's VMs run as its file says, and then runs their commands. After an
// interruption or a failure, another call continues.
func (p *Project) Up(ctx context.Context, o Options) ([]VM, error) {
	lock, err := p.lockAndClaim(ctx, p.lockFile(), o)
	if err != nil {
		return nil, err
	}
	defer lock.Close()
	if err := p.adopt(o.Adopt); err != nil {
		return nil, err
	}
	if err := cmp.Or(p.detectMissingFile(o), p.chooseCopy(ctx, o.Copy)); err != nil {
		return nil, err
	}
	machines, err := p.load(ctx, o.Ask)
	if err != nil {
		return nil, err
	}
	if err := p.linkCreated(ctx, machines[0], o); err != nil {
		return nil, err
	}
	if err := p.chooseEgress(ctx, machines, o); err != nil {
		return nil, err
	}
	p.mountRepository(machines, o)
	p.sayUnused(machines, o)
	if err := p.unreadable(); err != nil && len(p.vms) == 0 {
		o.Say("warning: this project may already have a VM: %v", err)
	}
	var vms []VM
	var hosts []string
	for _, m := range machines {
		r, vm, err := p.bringUp(ctx, m, o)
		if err != nil {
			if old := p.vm(m.Name); old != nil {
				err = p.withDiskAdvice(ctx, old.Name, err)
			}
			return nil, err
		}
		vms = append(vms, vm)
		p.sayHowCopyDiffers(ctx, r, p.vm(m.Name) == nil, o)
		if m.Name != "" {
			hosts = append(hosts, fmt.Sprint(r.Networks[m.link.Network], " ", m.Name))
		}
	}
	for i, m := range machines {
		err := p.runCommands(ctx, &vms[i], m, hosts, o)
		// After a failure, too: the user will want a shell.
		p.m.Personalize(ctx, vms[i].Name, func(e instance.Event) { o.Say("%s", e.Text) })
		if err != nil {
			return nil, p.withDiskAdvice(ctx, vms[i].Name, err)
		}
	}
	return vms, nil
}

// withDiskAdvice adds a full disk, as the likely cause, to a failure in a guest.
func (p *Project) withDiskAdvice(ctx context.Context, name string, err error) error {
	if !errors.Is(err, ccloudvm.ErrGuest) {
		return err
	}
	return errors.Join(err, p.m.CheckSpace(ctx, name))
}

// lockAndClaim is lock, after which it reads the project's VMs again.
func (p *Project) lockAndClaim(ctx context.Context, file string, o Options) (*flock.Flock, error) {
	if _, err := p.m.Caller.Settings(); err != nil {
		return nil, err
	}
	lock, err := p.lock(ctx, file, o)
	if err != nil {
		return nil, err
	}
	all, err := records(p.m)
	if err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	p.claim(all)
	return lock, nil
}

// lock waits until no other command has a lock file of the directory.
func (p *Project) lock(ctx context.Context, file string, o Options) (*flock.Flock, error) {
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		return nil, ccloudvm.HostError("cannot create the state directory", err)
	}
	if err := checkPlace(p.m, p.Dir); err != nil {
		return nil, err
	}
	lock := flock.New(file)
	if locked, _ := lock.TryLock(); locked {
		return lock, nil
	}
	o.Say("Waiting for another `ccloudvm up` or `ccloudvm agent` in %s.", p.Dir)
	ctx, cancel := limited(ctx, "the other command")
	defer cancel()
	if _, err := lock.TryLockContext(ctx, 100*time.Millisecond); err != nil {
		return nil, instance.EndedBy(ctx, ccloudvm.HostError("cannot lock the project", err), "lock")
	}
	return lock, nil
}

// checkPlace refuses a directory in which a guest could edit the user's keys and consent.
func checkPlace(m *instance.Manager, dir string) error {
	for _, private := range []string{m.Caller.Home, m.Layout.State, m.Layout.Cache} {
		if target, _ := filepath.EvalSymlinks(private); inside(dir, target) || inside(dir, private) {
			return refuse(ccloudvm.ErrInvalid, "%s cannot be a project, because its guest could change %s: use a directory that does not contain it", dir, private)
		}
	}
	return nil
}

// adopt adds VMs of other directories to the project, and discards the consent given for them.
func (p *Project) adopt(names []string) error {
	for _, name := range names {
		r, err := p.m.Record(name)
		if err != nil {
			return err
		}
		if r.Project == nil || !r.Complete {
			return refuse(ccloudvm.ErrInvalid, "%s was not set up by `ccloudvm up`, so it cannot be adopted", name)
		}
		if has := p.vm(r.Project.Machine); has == nil {
			r.Project.Granted, p.vms = nil, append(p.vms, r)
		} else if has.Name != name {
			return refuse(ccloudvm.ErrExists, "the project already has the VM %s: to adopt %s, delete that one first", has.Name, name)
		}
	}
	return nil
}

func (p *Project) sayUnused(machines []machine, o Options) {
	for _, name := range except(p.former, o.Adopt) {
		o.Say("%s belongs to an earlier directory at this path, and is left as it is; see --adopt in `ccloudvm up --help`.", name)
	}
	for _, r := range p.vms {
		if !slices.ContainsFunc(machines, func(m machine) bool { return m.Name == r.Project.Machine }) {
			o.Say("%s is no longer in %s, and is left as it is; `ccloudvm delete %[1]s` deletes it and its disk.", r.Name, File)
		}
	}
}

// runCommands tells a guest the addresses of the project's machines, and runs its up commands.
func (p *Project) runCommands(ctx context.Context, vm *VM, m machine, hosts []string, o Options) error {
	if len(hosts) > 0 {
		g, err := p.m.Enter(ctx, vm.Name)
		if err != nil {
			return err
		}
		defer g.Close()
		if _, err := guestos.AsRoot(ctx, g, "machines.sh", nil, hosts...); err != nil {
			return ccloudvm.GuestError(err, "cannot write /etc/hosts in %s: %v", vm.Name, err)
		}
	}
	if err := p.provide(ctx, vm.Name, m, o); err != nil {
		return err
	}
	if isNew := p.vm(m.Name) == nil; isNew && len(vm.commands) == 0 {
		return nil // nothing to run, to stop or to repair
	}
	if err := vm.installPrograms(ctx, o); err != nil {
		return err
	}
	p.m.AwaitFileEvents(ctx, vm.Name)
	run := func(vm *VM) error {
		if err := vm.run(ctx, m.link.Binds, o); !errors.Is(err, errUnbound) {
			return err
		}
		o.Say("%s: mounting the guest_only directories again", vm.Name)
		if err := p.equip(ctx, vm, nil, o); err != nil {
			return err
		}
		return vm.run(ctx, nil, o)
	}
	if vm.install != nil {
		if err := p.runInstall(ctx, vm, m, o, run); err != nil || len(vm.commands) == 0 {
			return err
		}
		p.m.AwaitFileEvents(ctx, vm.Name)
	}
	return run(vm)
}
