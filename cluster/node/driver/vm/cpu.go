package vm

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/spelling"
)

// The features that the levels of the x86-64 psABI add to the model qemu64. As in Proxmox VE, v3
// and v4 include AES. Without xsaveopt, Linux does not boot under emulation.
const (
	levelV2    = "popcnt sse4.1 sse4.2 ssse3"
	levelV2AES = levelV2 + " aes pclmulqdq"
	levelV3    = levelV2AES + " abm avx avx2 bmi1 bmi2 f16c fma movbe xsave xsaveopt"
	levelV4    = levelV3 + " avx512bw avx512cd avx512dq avx512f avx512vl"
)

var levels = map[string]string{"x86-64-v2": levelV2, "x86-64-v2-aes": levelV2AES, "x86-64-v3": levelV3, "x86-64-v4": levelV4}

// offer is what the node's QEMU can give a guest.
type offer struct {
	qemu.Host
	models []string

	cpu      string   // the value of -cpu for Config.CPUModel; empty is the default
	missing  []string // the features of that model that the node lacks
	badModel error    // why QEMU cannot use that model on any hardware
}

// hasModel reports whether machines boot with a configured CPU model. KVM on arm64 offers no
// choice.
func (d *Driver) hasModel() bool {
	return d.arch.PC && d.config.CPUModel != "" && !strings.EqualFold(d.config.CPUModel, "host")
}

// examine starts a helper to find out what QEMU offers now.
func (d *Driver) examine(ctx context.Context, accelerator qemu.Kind) (o offer, err error) {
	h, err := d.startHelper(ctx, accelerator, nil)
	if err != nil {
		return o, err
	}
	defer h.end()
	ctx, cancel := context.WithTimeout(ctx, d.Scaled(startWait))
	defer cancel()
	if o.Host, err = h.Host(ctx); err == nil {
		o.models, err = h.CPUModels(ctx)
	}
	if err == nil && d.hasModel() {
		err = o.resolve(ctx, h.Monitor, d.config.CPUModel)
	}
	if err != nil {
		return o, fmt.Errorf("%w: describe the node's QEMU: %w", cluster.ErrUnavailable, err)
	}
	return o, nil
}

// resolve looks up the configured model. Only names that QEMU has listed reach its command line.
func (o *offer) resolve(ctx context.Context, monitor *qemu.Monitor, configured string) error {
	name, added := configured, strings.Fields(levels[strings.ToLower(configured)])
	if len(added) > 0 {
		name = "qemu64"
	}
	at := slices.IndexFunc(o.models, func(model string) bool { return strings.EqualFold(model, name) })
	if at < 0 {
		advice := "a name from `qemu-system-x86_64 -cpu help`"
		if near := spelling.Nearest(name, o.models); len(near) > 0 {
			advice = strings.Join(near, " or ")
		}
		o.badModel = fmt.Errorf("QEMU %d.%d has no CPU model %q; set launcher.cpu_model in the cluster file to %s", o.Major, o.Minor, name, advice)
		return nil
	}
	features, err := monitor.CPUFeatures(ctx, o.models[at])
	if err != nil {
		return err
	}
	if !slices.Contains(features, "lm") {
		o.badModel = fmt.Errorf("the CPU model %s cannot run 64-bit guests; set launcher.cpu_model in the cluster file to one such as x86-64-v2", name)
	}
	o.cpu, o.missing = o.models[at]+",enforce=on", o.Missing(append(features, added...))
	for _, feature := range added {
		o.cpu += "," + feature + "=on"
	}
	return nil
}

// offering returns the node's offer, if check accepts it. Only a refusal needs a fresh one: if QEMU
// has changed for the worse, it refuses the machine itself.
func (d *Driver) offering(ctx context.Context, check func(offer) error) (offer, error) {
	accelerator, err := d.choose(ctx)
	if err != nil {
		return offer{}, err
	}
	if known := d.offer.Load(); known != nil && known.Accelerator == accelerator.Kind && check(*known) == nil {
		return *known, nil
	}
	o, err := d.examine(ctx, accelerator.Kind)
	if err != nil {
		return o, err
	}
	d.offer.Store(&o)
	return o, check(o)
}

// offerForBoot returns what a booting machine gets. Without a configured model it cannot fail: the
// zero offer only lacks vhost-net.
func (d *Driver) offerForBoot(ctx context.Context) (offer, error) {
	o, err := d.offering(ctx, d.canBoot)
	if err != nil && !d.hasModel() {
		d.Logger.Warn("cannot examine QEMU; the virtual machine runs without vhost-net", "error", err)
		return offer{}, nil
	}
	return o, err
}

// checkBoot returns why the configured model keeps machines from booting here.
func (d *Driver) checkBoot(ctx context.Context) (err error) {
	if d.hasModel() {
		_, err = d.offering(ctx, d.canBoot)
	}
	return err
}

// BootProblem is the result of the latest checkBoot, or "". It does not block.
func (d *Driver) BootProblem() string {
	if known := d.offer.Load(); known != nil {
		if err := d.canBoot(*known); err != nil {
			return strings.TrimPrefix(err.Error(), cluster.ErrNoCapacity.Error()+": ")
		}
	}
	return ""
}

// canBoot refuses a node that cannot provide the configured model. The class of the error makes the
// controller try another node.
func (d *Driver) canBoot(o offer) error {
	switch {
	case o.badModel != nil:
		return fmt.Errorf("%w: %w", cluster.ErrNoCapacity, o.badModel)
	case len(o.missing) > 0:
		return fmt.Errorf("%w: the node cannot provide the CPU model %s, because %s lacks %s there; set launcher.cpu_model in the cluster file to a model or version without these features",
			cluster.ErrNoCapacity, d.config.CPUModel, strings.ToUpper(string(o.Accelerator)), firstFew(o.missing))
	}
	return nil
}

// CheckCPUModel refuses a configured model that QEMU does not know. It ignores the node's hardware.
func (d *Driver) CheckCPUModel(ctx context.Context) error {
	if !d.hasModel() {
		return nil
	}
	o, err := d.examine(ctx, qemu.TCG)
	if err == nil && o.badModel != nil {
		return fmt.Errorf("%w: %w", cluster.ErrInvalid, o.badModel)
	}
	return err
}

// firstFew shortens a list, so that a bounded message keeps its remedy.
func firstFew(names []string) string {
	const most = 5
	if len(names) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	return strings.Join(names, ", ")
}
