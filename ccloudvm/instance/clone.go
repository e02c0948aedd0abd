package instance

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/disks"
	"github.com/ciaocloud/ciao/ccloudvm/forward"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/layer"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/hostmemory"
)

// machineID is systemd's name for the guest's system, which follows from the instance's UUID.
func machineID(id string) string { return strings.ReplaceAll(id, "-", "") }

// CloneOptions say what Clone copies, and to what.
type CloneOptions struct {
	Names     []string // of the clones; an empty name is generated
	Snapshot  string   // if empty, the instance's present state is copied
	DiskOnly  bool
	Throwaway *state.Throwaway // for a single clone
	// OnlyForks is set if a copy of the disk alone is of no use, so that no error suggests one.
	OnlyForks bool
}

// cloneQueue is how long a clone waits for its original, of which many may be made at once.
const cloneQueue = 10 * time.Minute

// Clone makes instances from another one. They have the same disk and the same machine, and share
// nothing that should be unique: the name, the addresses, the SSH and machine identities and the
// random seed are their own. Forwards on an explicit host address stay with the original, unless
// they are NextFree.
//
// A clone of a running or suspended instance, or of a snapshot with memory, is a fork: it continues
// from that state (ADR 139). Any other clone is stopped. Clone returns those that were made, also
// with an error.
func (m *Manager) Clone(ctx context.Context, from string, o CloneOptions) (made []ccloudvm.Instance, err error) {
	held, original, err := m.Layout.TakeWithin(ctx, from, "clone", cloneQueue)
	if err != nil {
		return nil, err
	}
	c := &cloning{CloneOptions: o, source: &Draft{Record: original, m: m}, waiting: m.Waiting.serialized()}
	copied := c.source.do(ctx, "cannot clone "+from, func(*Draft) error { return c.copy(ctx) })
	held.Release()
	errs := make([]error, len(c.clones))
	var group sync.WaitGroup
	for i, one := range c.clones {
		group.Go(func() {
			defer one.Close()
			if copied != nil {
				errs[i] = one.Discard(nil)
			} else if err := c.finish(ctx, one); err != nil {
				errs[i] = one.Discard(err)
			}
		})
	}
	group.Wait()
	for i, one := range c.clones {
		if copied == nil && errs[i] == nil {
			var instance ccloudvm.Instance
			instance, errs[i] = m.Get(ctx, one.Record.Name)
			made = append(made, instance)
		}
	}
	if err = errors.Join(copied, errors.Join(errs...)); err != nil {
		m.sweepForks(context.WithoutCancel(ctx))
		err = EndedBy(ctx, err, "clone")
	}
	return made, err
}

// cloning is the state of one call of Clone.
type cloning struct {
	CloneOptions
	source *Draft
	disk   disks.Snapshot    // zero for the present state
	memory *state.Checkpoint // nil unless the clones are forks
	clones []*clone

	waiting Report
}

// messages passes on what the user must read, without the progress of several clones.
func (c *cloning) messages(e Event) {
	if e.Kind == Message {
		c.waiting.say(Message, "%s", e.Text)
	}
}

type clone struct {
	*Draft
	host guest.Key
}

// shared reports whether the clones share their disk and RAM instead of copying them.
func (c *cloning) shared() bool { return len(c.Names) > 1 || c.Throwaway != nil }

// copy does the part of the work for which the original is locked.
func (c *cloning) copy(ctx context.Context) (err error) {
	d, m := c.source, c.source.m
	fork, err := c.choose()
	if err != nil {
		return err
	}
	if err := m.Disks().Check(ctx, d.Record); err != nil {
		return err
	}
	for _, name := range c.Names {
		one, err := m.reserve(ctx, c.record(name, fork), d.Record.Name, "clone")
		if err != nil {
			return err
		}
		c.clones = append(c.clones, &clone{Draft: one})
	}
	snapshot := c.Snapshot
	if snapshot == "" && (fork || d.Running()) {
		snapshot = scratchSnapshot
		defer d.dropScratch(ctx)
		if !fork {
			err = d.snapshotDisk(ctx, snapshot)
		} else if c.memory, err = d.snapshotWithMemory(ctx, snapshot, c.shared()); err != nil {
			err = c.withoutMemory(err)
		}
		if err != nil {
			return err
		}
	}
	if c.shared() {
		err = c.shareDisk(ctx, snapshot)
	} else {
		err = m.Disks().CopyDisk(ctx, d.Record, snapshot, c.clones[0].file(state.DiskFile))
	}
	for _, one := range c.clones {
		if err == nil {
			err = c.equip(ctx, one, snapshot)
		}
	}
	return err
}

// choose finds the state to copy, and reports whether the clones are forks.
func (c *cloning) choose() (fork bool, err error) {
	r, m := c.source.Record, c.source.m
	if err := checkComplete(r); err != nil {
		return false, err
	}
	saved, fork := m.Layout.Suspension(r.Name)
	vm := saved.VM
	if c.source.Running() {
		vm, fork = m.Layout.AsStarted(r).Spec.VM, true
	}
	if c.Snapshot != "" {
		if c.disk, err = m.findSnapshot(r.Name, c.Snapshot); err != nil {
			return false, err
		}
		// qemu-img reads a snapshot only up to the disk's present size.
		if now, err := m.Disks().Inspect(r.Name); err == nil && c.disk.Bytes > now.Bytes {
			return false, &ccloudvm.Error{Class: ccloudvm.ErrState, Text: fmt.Sprintf(
				"the snapshot %s is larger than the disk of %s is now: run `ccloudvm edit %[2]s --disk %dG` first", c.Snapshot, r.Name, disks.GiB(c.disk.Bytes))}
		}
		if fork = false; !c.DiskOnly {
			c.memory = m.checkpointOf(r.Name, c.disk)
		}
		if c.memory != nil {
			vm, fork = c.memory.VM, true
		}
	}
	if !fork || c.DiskOnly {
		return false, nil
	}
	refuse := func(class error, format string, args ...any) (bool, error) {
		return false, c.withoutMemory(&ccloudvm.Error{Class: class, Text: fmt.Sprintf(format, args...)})
	}
	switch _, free := hostmemory.Machine().MiB(); {
	case len(vm.Networks) > 0:
		return refuse(ccloudvm.ErrState, "a fork of %s would have the same address in the network %s: restart %[1]s without networks", r.Name, vm.Networks[0])
	case !sameConfinement(vm, r.Spec.VM):
		return refuse(ccloudvm.ErrState, "the egress allow-list of %s was added or removed after its memory was in this state: restart it and try again without a snapshot", r.Name)
	case len(c.Names) > 1 && free > 0 && vm.MemMiB*len(c.Names) > free:
		return refuse(ccloudvm.ErrHost, "%d forks may need %d MiB of memory, and this host has %d MiB free: use a smaller --count", len(c.Names), vm.MemMiB*len(c.Names), free)
	}
	return true, m.checkValues(r)
}

// withoutMemory adds to an error how the disk alone is copied.
func (c *cloning) withoutMemory(err error) error {
	if c.OnlyForks {
		return err
	}
	if name := c.source.Record.Name; c.Throwaway != nil {
		return otherwise(err, fmt.Sprintf("boot a copy of its disk with `ccloudvm snapshot create %s disk` and `--from %[1]s:disk`", name))
	}
	return otherwise(err, "copy only its disk with --disk-only")
}

// record returns the record of a clone, without what only one instance can have.
func (c *cloning) record(name string, fork bool) *state.Record {
	r := *c.source.Record
	if then, found := r.Snapshots[c.Snapshot]; found {
		then.Apply(&r)
	}
	r.Name, r.Complete, r.Phases, r.Networks, r.Snapshots, r.Throwaway = name, false, nil, nil, nil, c.Throwaway
	if !fork { // a fork's programs have the placeholders of the secrets
		r.Due, r.Secrets = len(r.Spec.PerInstance) > 0, nil
	}
	if r.Copy != nil {
		r.Copy = new(*r.Copy)
		r.Copy.Remote = ""
	}
	r.Spec.VM.HostIP, r.Spec.VM.QEMUPort = "", 0
	withoutPrograms(&r)
	if r.Project != nil {
		r.Project = new(*r.Project)
		if a := r.Agent(); a != nil && c.Throwaway == nil {
			r.Project.Agent = new(*a)
			r.Project.Agent.Named = true
		} else {
			r.Project.Agent = nil
		}
		local := r.Project.Localhost != nil && fork && c.Throwaway == nil
		if r.Project.Dir, r.Project.DirID, r.Project.Localhost = "", "", nil; local {
			r.Project.Localhost = forward.Localhost{} // it gets other ports there
		}
	}
	r.Spec.VM.Ports = slices.DeleteFunc(slices.Clone(r.Spec.VM.Ports), func(p ccloudvm.Port) bool { return p.HostIP != "" && !p.NextFree })
	if c.Throwaway != nil {
		WithoutSharedAddresses(&r.Spec.VM)
	}
	return &r
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// shareDisk gives the clones overlays on one copy of the disk. A snapshot keeps its copy for later
// clones.
func (c *cloning) shareDisk(ctx context.Context, snapshot string) error {
	d, m := c.source, c.source.m
	key, err := layer.Digest(d.Record.UUID, c.disk)
	if err != nil {
		return err
	}
	settings, kept := d.Record.Snapshots[c.Snapshot]
	l := m.Layout.Layers().Load(settings.Layer)
	ready := l.Ready && l.Key == key && exists(m.Layout.Layers().Path(l.Name, layer.DiskFile))
	if !ready {
		l = layer.Layer{Key: key, Workload: "forks of " + strings.TrimSuffix(d.Record.Name+":"+c.Snapshot, ":"), Fork: true}
		d.nameLayer(&l)
	}
	for _, one := range c.clones { // before it exists, so that no sweep takes it
		one.Record.Layer = l.Name
		if err := one.Save(); err != nil {
			return err
		}
	}
	if !ready {
		if err := d.fillLayer(ctx, snapshot, &l); err != nil {
			return err
		}
		if settings.Layer = l.Name; kept {
			d.Record.Snapshots[c.Snapshot] = settings
			if err := d.Save(); err != nil {
				return err
			}
		}
	}
	for _, one := range c.clones {
		if err := disks.Overlay(ctx, m.Layout.Layers().Path(l.Name, layer.DiskFile), one.file(state.DiskFile), 0); err != nil {
			return err
		}
	}
	return nil
}

// equip gives a clone that has its disk the seed, the keys and the RAM.
func (c *cloning) equip(ctx context.Context, one *clone, snapshot string) error {
	r, from := one.Record, c.source
	var files []string
	if r.Spec.BIOS != "" {
		files = append(files, state.BIOSFile)
	}
	if len(r.ActiveSecrets()) > 0 && exists(from.file(state.AuthorityFile)) { // running programs trust no other
		files = append(files, state.AuthorityFile)
	}
	for _, name := range files {
		os.Remove(one.file(name))
		if err := state.CopyFile(from.file(name), one.file(name)); err != nil {
			return err
		}
	}
	original, err := os.ReadFile(from.file(state.UserDataFile))
	if err != nil {
		return err
	}
	if one.host, err = one.Identify(one.m.Caller.Workspace(ctx), hostnameIn(original, r.Name)); err != nil || c.memory == nil {
		return err
	}
	// If the guest has another version of guestd, the supervisor logs in before the key is
	// replaced.
	r.HostKey = from.Record.HostKey
	memory := *c.memory
	memory.Woken, memory.Mapped = true, c.shared()
	return one.loadCheckpoint(one.m.Layout.SnapshotPath(from.Record.Name, snapshot), memory)
}

// finish wakes a fork, and completes any clone.
func (c *cloning) finish(ctx context.Context, one *clone) error {
	r, m := one.Record, one.m
	if c.memory != nil {
		if err := errors.Join(r.CheckProjectPaths(), checkMounts(r.Spec.VM.Mounts)); err != nil {
			return err
		}
		if err := one.Wake(ctx, one.host, false, c.messages); err != nil {
			return c.withoutMemory(err)
		}
		if err := one.bind(ctx); err != nil {
			return err
		}
		if err := m.runCommands(ctx, r, r.Spec.PerFork, c.messages); err != nil {
			return err
		}
	}
	if r.Copy != nil && exists(r.Copy.Dir) {
		if err := m.RegisterRemote(ctx, r); err != nil {
			return err
		}
	}
	r.Complete = true
	return one.Save()
}

// sweepForks removes the disks that forks have shared, once nothing needs them.
func (m *Manager) sweepForks(ctx context.Context) {
	if slices.ContainsFunc(m.Layout.Layers().List(), func(l layer.Layer) bool { return l.Fork || !l.Ready }) {
		m.sweepLayers(ctx)
	}
}
