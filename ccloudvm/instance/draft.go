package instance

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/disks"
	"github.com/ciaocloud/ciao/ccloudvm/guestos"
	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/state"
)

// A Draft is an instance that is being created. It holds the instance's lock until Close, and is
// all that package create may do to an instance.
type Draft struct {
	// Record may be changed; Save stores it.
	Record *state.Record

	m       *Manager
	lock    *state.Lock
	address io.Closer // see claim
	bound   bool      // the guest has its project's bind mounts
}

// Reserve stores the record of a new instance. It takes the name, the lock and the addresses in one
// step, so that parallel creations never choose the same. An empty name is derived from the
// workload's.
func (m *Manager) Reserve(ctx context.Context, r *state.Record) (*Draft, error) {
	r.SharePorts = state.SharePorts
	namesake := r.Workload
	if a := r.Agent(); a != nil {
		namesake = a.Namesake()
	} else if r.Project != nil {
		namesake = r.Project.Dir + "-" + r.Project.Machine
	}
	return m.reserve(ctx, r, namesake, "create")
}

func (m *Manager) reserve(ctx context.Context, r *state.Record, namesake, verb string) (*Draft, error) {
	if err := m.Layout.Prepare(); err != nil {
		return nil, err
	}
	d := &Draft{Record: r, m: m}
	r.UUID, r.Created = uuid.NewString(), time.Now()
	return d, m.Layout.Allocate(ctx, func(names []string) (err error) {
		if r.Name, err = state.ChooseName(r.Name, namesake, names); err != nil {
			return err
		}
		m.choosePorts(r, names)
		if r.Address, err = m.address(r.Spec.VM, names, d.claim); err != nil {
			return err
		}
		if err := m.attach(r, names); err != nil {
			return err
		}
		if d.lock, err = m.Layout.Hold(ctx, r.Name, verb); err != nil {
			return err
		}
		if err := os.Mkdir(m.Layout.Dir(r.Name), 0o700); err != nil {
			d.lock.ReleaseAndRemove()
			return ccloudvm.HostError("cannot create the instance's directory", err)
		}
		if _, err := m.Layout.Authority(r); err != nil { // before two processes need it
			return d.Discard(err)
		}
		if err := d.Save(); err != nil {
			return d.Discard(err)
		}
		return nil
	})
}

func (m *Manager) address(vm ccloudvm.VM, names []string, claim func(netip.Addr) bool) (netip.Addr, error) {
	if err := checkAddress(netip.Addr{}, serialPort(vm)); err != nil {
		return netip.Addr{}, err
	}
	if vm.HostIP != "" && vm.HostIP != state.AllAddresses {
		addr := netip.MustParseAddr(vm.HostIP) // checked by workload.Check
		return addr, checkAddress(addr, vm.Ports)
	}
	elsewhere := slices.DeleteFunc(slices.Clone(vm.Ports), func(p ccloudvm.Port) bool { return p.HostIP == "" })
	if err := checkAddress(netip.Addr{}, elsewhere); err != nil {
		return netip.Addr{}, err
	}
	var taken []netip.Addr
	for _, name := range names {
		if r, err := m.Layout.Load(name); err == nil {
			taken = append(taken, r.Address)
		}
	}
	return chooseAddress(m.Caller.UID, taken, vm.Ports, claim)
}

// Reopen locks an existing instance, to resume its creation.
func (m *Manager) Reopen(ctx context.Context, name string) (*Draft, error) {
	held, r, err := m.Layout.Take(ctx, name, "create")
	if err != nil {
		return nil, err
	}
	// A prune that began before the instance was locked must end first.
	if err := m.Layout.Allocate(ctx, func([]string) error { return nil }); err != nil {
		held.Release()
		return nil, err
	}
	return &Draft{Record: r, m: m, lock: held}, nil
}

// Save stores the record.
func (d *Draft) Save() error { return d.m.Layout.Save(d.Record) }

// Close releases the lock.
func (d *Draft) Close() {
	d.lock.Release()
	if d.address != nil {
		d.address.Close()
	}
}

// Discard removes the instance, within a deadline of its own. It returns cause, along with any
// failure to remove it.
func (d *Draft) Discard(cause error) error {
	ctx, cancel := context.WithTimeout(context.Background(), state.DestroyLimit)
	defer cancel()
	if err := d.m.destroy(ctx, d.Record.Name, d.lock); err != nil {
		return errors.Join(cause, fmt.Errorf("%s could not be removed: %w", d.Record.Name, err))
	}
	return cause
}

func (d *Draft) file(name string) string { return d.m.Layout.File(d.Record.Name, name) }

// MakeDisk creates an empty overlay on the record's layer or image, and copies the firmware.
func (d *Draft) MakeDisk(ctx context.Context) (err error) {
	r := d.Record
	if below, _ := d.m.Layout.Below(r); r.Layer != "" {
		err = disks.Overlay(ctx, below, d.file(state.DiskFile), r.Spec.VM.DiskGiB)
	} else {
		err = image.Overlay(ctx, d.m.Layout.Image(r), d.file(state.DiskFile), int64(r.Spec.VM.DiskGiB)<<30)
	}
	if err != nil {
		return ccloudvm.HostError("cannot create the disk", err)
	}
	return d.copyFirmware(ctx)
}

// WriteSeed writes the NoCloud seed with this user data.
func (d *Draft) WriteSeed(userData []byte) error { return writeSeed(d.m.Layout, d.Record, userData) }

// Launch starts the machine and returns when QEMU runs.
func (d *Draft) Launch(ctx context.Context) (state.Run, error) { return d.m.launch(ctx, d.Record.Name) }

// Reattach reports whether the machine still runs. If so, it is unpaused and has a supervisor.
func (d *Draft) Reattach(ctx context.Context) (running bool, err error) {
	if running, err = d.m.clearAway(ctx, d.Record.Name); err != nil || !running {
		return false, err
	}
	if _, err := d.m.resume(ctx, d.Record); err != nil && !errors.Is(err, ccloudvm.ErrState) {
		return true, err
	}
	return true, nil
}

// Running reports whether QEMU runs.
func (d *Draft) Running() bool {
	_, running := d.m.Layout.Process(d.Record.Name)
	return running
}

// Run returns the supervisor's notes about the latest run.
func (d *Draft) Run() (state.Run, error) { return d.m.Layout.Run(d.Record.Name) }

// Supervised reports whether the supervisor is alive.
func (d *Draft) Supervised() bool { return state.Held(d.file(state.SupervisorLockFile)) }

// Logs returns the paths of the guest's progress reports, one JSON object a line, and its console.
func (d *Draft) Logs() (events, console string) {
	return d.file(state.EventsFile), d.file(state.ConsoleFile)
}

// Abort kills the machine and drops its saved RAM.
func (d *Draft) Abort(ctx context.Context) error {
	name := d.Record.Name
	if _, err := d.m.halt(ctx, name, qemu.Limits{Quit: state.QuitLimit}); err != nil {
		return err
	}
	d.m.dismiss(ctx, name)
	if err := d.m.Layout.Forget(name); err != nil {
		return ccloudvm.HostError("cannot remove the saved RAM of "+name, err)
	}
	return nil
}

// Respecify replaces the spec of a machine that is off, and forgets what its disk was made from.
func (d *Draft) Respecify(ctx context.Context, spec ccloudvm.Spec) error {
	r := d.Record
	r.Spec, r.Shares, r.Layer, r.MAC, r.MachineID = spec, nil, "", "", ""
	return d.m.Layout.Allocate(ctx, func(names []string) error {
		d.m.choosePorts(r, names)
		return d.m.attach(r, names)
	})
}

// Guest returns the guest without connecting to it. Each connection waits for up to limit.
func (d *Draft) Guest(limit time.Duration) *guestos.Guest { return d.m.guestOf(d.Record, limit, nil) }

// Dial logs in to the guest, retrying for up to limit.
func (d *Draft) Dial(ctx context.Context, limit time.Duration) (*guestos.Guest, error) {
	return d.m.dial(ctx, d.Record, limit, nil)
}

// Share mounts the instance's shares in the guest, or copies them into it.
func (d *Draft) Share(ctx context.Context, g *guestos.Guest, report Report) error {
	return d.m.share(ctx, g, d.Record, report)
}

// PerInstance sends the copy of a checkout, if any, and runs the workload's per_instance and
// per_boot commands.
func (d *Draft) PerInstance(ctx context.Context, report Report) error {
	if err := d.sendCopy(ctx, report); err != nil {
		return err
	}
	if err := d.bind(ctx); err != nil {
		return err
	}
	d.Record.Due = len(d.Record.Spec.PerInstance) > 0
	return d.m.runCommands(ctx, d.Record, d.Record.Spec.PerBoot, report)
}

// UseImage makes a cached image the instance's base.
func (d *Draft) UseImage(ctx context.Context, img image.Image) error {
	return d.keep(ctx, img, func(id string) { d.Record.Image, d.Record.Base = img, id })
}

// MountImage shares a cached image with the guest, read-only, for the guest's own VMs. The guest
// sees it at its path in the cache, because an image store finds it by the name of that directory.
func (d *Draft) MountImage(ctx context.Context, name string, img image.Image) error {
	return d.keep(ctx, img, func(id string) {
		d.Record.SetMount(ccloudvm.Mount{Tag: ccloudvm.ImageTag(name), Path: d.m.Layout.Bases().Path(id), GuestPath: filepath.Dir(img.Disk), ReadOnly: true})
	})
}

func (d *Draft) keep(ctx context.Context, img image.Image, use func(id string)) error {
	bases := d.m.Layout.Bases()
	return bases.Locked(ctx, func() error {
		kept, err := bases.Keep(ctx, img)
		if err != nil {
			return ccloudvm.HostError("cannot store the base image in "+bases.Dir, err)
		}
		use(kept.ID)
		return d.Save()
	})
}
