package vm

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/shim"
	"github.com/ciaocloud/ciao/internal/arch"
)

// Taps opens the ports of virtual machines.
type Taps interface {
	// OpenTap opens the tap of that name in the node's network (tuntap(4)). A tap can be open only
	// once. If it does not exist, it is created, and passes no frames until its port is connected.
	OpenTap(ctx context.Context, name string) (*os.File, error)
}

// Config configures the driver. Mark, Instances and Taps are required.
type Config struct {
	// Mark begins the names of the machines' control groups. Each node needs its own.
	Mark string
	// Instances is the directory that holds a directory for each instance, named by its id.
	Instances string
	Taps      Taps
	// Tun is the device that Taps uses, default /dev/net/tun. A machine without it cannot run
	// virtual machines.
	Tun string
	// Accelerator is "kvm", "tcg", or "auto" (or empty): KVM if a trial guest runs on it, otherwise
	// emulation.
	Accelerator string
	// CPUModel is launcher.cpu_model of the cluster file. It applies to machines that boot.
	CPUModel string
	// Cache is a directory that keeps the trial's result. Without it, every new driver repeats the
	// trial.
	Cache     string
	TimeScale float64 // multiplies every deadline; default 1
	Logger    *slog.Logger
}

// Driver runs virtual machines. Make it with New.
type Driver struct {
	shim.Carriers
	config   Config
	arch     arch.Arch // of the node and its guests
	vhost    string    // the device of vhost-net
	consoles driver.Consoles
	problems sync.Map // what keeps running machines from working, by instance
	starting sync.Map // the instances whose start is in progress

	processors sync.Map                    // by instance; see hardware
	verified   atomic.Pointer[verifiedCPU] // of the last guest that arrived

	trial       sync.Mutex
	accelerator qemu.Accelerator // after it was chosen

	offer atomic.Pointer[offer] // the last description of the node's QEMU
}

var (
	_ driver.Driver      = (*Driver)(nil)
	_ driver.Confirmer   = (*Driver)(nil)
	_ driver.Consoler    = (*Driver)(nil)
	_ driver.TimedLogger = (*Driver)(nil)
	_ driver.Logger      = (*Driver)(nil)
	_ driver.Sampler     = (*Driver)(nil)
)

// New checks the configuration. A machine that lacks something for virtual machines is
// cluster.ErrNotFound.
func New(config Config) (*Driver, error) {
	var problems cluster.Problems
	if !filepath.IsAbs(config.Instances) {
		problems.Add("Instances", "%q must be an absolute path", config.Instances)
	}
	if config.Taps == nil || config.Mark == "" {
		problems.Add("Mark, Taps", "are required")
	}
	if err := problems.Err(); err != nil {
		return nil, fmt.Errorf("driver of virtual machines: %w", err)
	}
	if err := lacking(cmp.Or(config.Tun, tunDevice)); err != nil {
		return nil, err
	}
	return &Driver{config: config, arch: arch.Host(), vhost: vhostDevice, Carriers: shim.Carriers{
		Instances: config.Instances, Part: "vm", Mark: config.Mark, Noun: "instance", Timed: true,
		TimeScale: cmp.Or(config.TimeScale, 1), Logger: cmp.Or(config.Logger, slog.New(slog.DiscardHandler)),
	}}, nil
}

const tunDevice = "/dev/net/tun"

// lacking says what this machine lacks.
func lacking(tun string) error {
	for program, remedy := range map[string]string{arch.Host().QEMU: arch.Host().QEMUPackage.Apt, "qemu-img": "qemu-utils", "setpriv": "util-linux"} {
		if _, err := exec.LookPath(program); err != nil {
			return fmt.Errorf("%w: virtual machines need the program %s; install the package %s", cluster.ErrNotFound, program, remedy)
		}
	}
	if _, err := os.Stat(tun); err != nil {
		return fmt.Errorf("%w: virtual machines need %s for their network; load the kernel module tun", cluster.ErrNotFound, tun)
	}
	return nil
}

// Kind implements driver.Driver.
func (d *Driver) Kind() cluster.Kind { return cluster.KindVM }

// Run chooses the accelerator in advance, because that takes seconds the first time, and monitors
// the running machines until ctx ends. Without Run, nobody notices a frozen QEMU or a guest that a
// full disk halted.
func (d *Driver) Run(ctx context.Context) error {
	var monitoring sync.WaitGroup
	defer monitoring.Wait()
	monitoring.Go(func() { d.attend(ctx) }) // first, because a killed launcher may have left a guest paused
	if Emulated() && !d.hasModel() {        // the trial would take a processor from the starting daemons for ten seconds
		d.Logger.Info("KVM is tested when the first virtual machine starts")
	} else if chosen, err := d.choose(ctx); err != nil {
		d.Logger.Warn("virtual machines cannot run", "error", err)
	} else if err := d.checkBoot(ctx); err != nil {
		d.Logger.Warn("virtual machines cannot start", "error", err)
	} else {
		d.Logger.Info("virtual machines can run", "accelerator", chosen.Kind, "reason", chosen.Reason)
	}
	return nil
}

// Accelerator says in one sentence whether machines run on KVM or are emulated, and why. The first
// call takes seconds.
func (d *Driver) Accelerator(ctx context.Context) (string, error) {
	chosen, err := d.choose(ctx)
	return chosen.Reason, err
}

func (d *Driver) choose(ctx context.Context) (qemu.Accelerator, error) {
	d.trial.Lock()
	defer d.trial.Unlock()
	if d.accelerator.Kind != "" && !d.accelerator.Provisional {
		return d.accelerator, nil
	}
	chosen, err := qemu.Prober{Arch: d.arch.Name, CacheDir: d.config.Cache, As: as(firstUser-1, qemu.KVM)}.Choose(ctx, d.config.Accelerator)
	if err != nil {
		return chosen, fmt.Errorf("%w: %w", cluster.ErrUnavailable, err)
	}
	d.accelerator = chosen
	return chosen, nil
}

func (d *Driver) carrier(id string) carrier {
	return carrier{d.Carrier(id), d.arch, max(qemu.CallLimit, d.Scaled(qemu.CallLimit))}
}
