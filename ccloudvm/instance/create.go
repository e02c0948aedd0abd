package instance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/workload"
)

// CreateRequest says what to create. The workload decides about zero fields.
type CreateRequest struct {
	Workload       string            // name, path or URL
	CloudInit      []workload.Source // cloud-configs that are merged into the workload's
	Name           string            // "": made of the workload's
	Overrides      Overrides
	PackageUpgrade bool
	Accelerator    string       // auto (also ""), kvm or tcg
	ImagePolicy    image.Policy // where the base image may come from
	Keep           bool         // keep the instance when its creation fails
	Fresh          bool         // set all up, also where a layer is left of another instance
	// Inspect sees the rendered cloud-config before anything is booted, with proxy passwords in it;
	// may be nil.
	Inspect func(userData []byte) `json:"-"`
}

// Overrides is what the command line says about the machine.
type Overrides struct {
	MemMiB, CPUs, DiskGiB, QEMUPort int
	Networks                        []string // all that it is in; [workload.NoNetwork] for none
	Mounts                          []ccloudvm.Mount
	Drives                          []ccloudvm.Drive
	Ports                           []ccloudvm.Port
	HostIP                          string
	// Ports replace only those with the same two numbers, not all with their port of the guest
	KeepPorts bool `json:"-"`
}

// any tells whether there is one.
func (o Overrides) any() bool { return !reflect.ValueOf(o).IsZero() }

// apply changes the machine and notes that the command line said so.
func (o Overrides) apply(vm *ccloudvm.VM, origins map[string]workload.Position) {
	number := func(field, flag string, into *int, value int) {
		if value != 0 {
			*into = value
			origins["vm."+field] = workload.Position{File: "--" + flag}
		}
	}
	number("mem_mib", "mem", &vm.MemMiB, o.MemMiB)
	number("cpus", "cpus", &vm.CPUs, o.CPUs)
	number("disk_gib", "disk", &vm.DiskGiB, o.DiskGiB)
	number("qemuport", "qemuport", &vm.QEMUPort, o.QEMUPort)
	vm.Mounts = workload.MergeMounts(vm.Mounts, o.Mounts)
	vm.Drives = workload.MergeDrives(vm.Drives, o.Drives)
	vm.Ports = o.ports(vm.Ports)
	o.networks(vm, origins)
	if o.HostIP != "" {
		vm.HostIP = HostIP(o.HostIP)
		origins["vm.host_ip"] = workload.Position{File: "--hostip"}
	}
}

func (o Overrides) ports(had []ccloudvm.Port) []ccloudvm.Port {
	if !o.KeepPorts {
		return workload.MergePorts(had, o.Ports)
	}
	ports := slices.Clone(had)
	for _, p := range o.Ports {
		if at := slices.IndexFunc(had, func(h ccloudvm.Port) bool { return h.Host == p.Host && h.Guest == p.Guest }); at >= 0 {
			ports[at] = p
		} else {
			ports = append(ports, p)
		}
	}
	return ports
}

// HostIP turns a word such as "localhost" into the host's address.
func HostIP(word string) string {
	return cmp.Or(map[string]string{"localhost": "127.0.0.1", "*": allAddresses}[word], word)
}

// Create makes an instance and returns when its workload is set up. Unless req.Keep is set, a
// failure or the end of ctx leaves nothing.
func (m *Manager) Create(ctx context.Context, req CreateRequest, report Report) (ccloudvm.Instance, error) {
	c, err := m.creation(ctx, req, report)
	if err != nil {
		return ccloudvm.Instance{}, err
	}
	if err := c.reserve(ctx); err != nil {
		return ccloudvm.Instance{}, err
	}
	defer c.lock.release()
	c.guest = m.provisioning(c.record.Name, c.phases.pass)
	return c.done(ctx, c.make(ctx))
}

// creation reads a request and refuses what cannot work, before anything is made.
func (m *Manager) creation(ctx context.Context, req CreateRequest, report Report) (*creation, error) {
	c := &creation{Manager: m, request: req, phases: phases{report: report}}
	c.workspace = m.Caller.workspace(ctx)
	c.workspace.PackageUpgrade = req.PackageUpgrade
	if err := errors.Join(c.proxies(), c.load(ctx)); err != nil {
		return nil, err
	}
	for _, warning := range c.workload.Warnings {
		report.say(Message, "warning: %s", warning)
	}
	return c, nil
}

// done ends a creation that went well, or not.
func (c *creation) done(ctx context.Context, err error) (ccloudvm.Instance, error) {
	if err != nil {
		if !c.guest.shown && (errors.Is(err, ccloudvm.ErrGuest) || errors.Is(err, ccloudvm.ErrTimeout)) {
			c.guest.showComplaints()
		}
		return ccloudvm.Instance{}, c.undo(endedBy(ctx, err, c.phases.current()))
	}
	return c.Get(ctx, c.record.Name)
}

// creation is one create under way.
type creation struct {
	*Manager
	request   CreateRequest
	workload  *workload.Workload
	workspace workload.Workspace
	record    *Record
	host      guest.Key
	phases    phases
	lock      *lock
	cache     *downloads    // which the guest uses meanwhile
	guest     *provisioning // how far it came
	resumed   bool          // and it goes on from there
}

// read reads the workload with what the request changes of it.
func (c *creation) read(ctx context.Context) error {
	w, err := workload.Load(ctx, c.Workloads, c.request.Workload, c.workspace)
	if err != nil {
		return err
	}
	for _, config := range c.request.CloudInit {
		if err := w.Add(config, c.workspace); err != nil {
			return err
		}
	}
	c.request.Overrides.apply(&w.Spec.VM, w.Origins)
	everywhere(&w.Spec.VM)
	if w.Spec.VM.Mounts, err = placeMounts(w.Spec.VM.Mounts, c.workspace.User); err != nil {
		return err
	}
	c.workload = w
	return workload.Check(w.Spec, w.Origins)
}

// load reads the workload, and refuses what cannot work here before making anything.
func (c *creation) load(ctx context.Context) error {
	if err := c.read(ctx); err != nil {
		return err
	}
	w := c.workload
	return errors.Join(checkDrives(w.Spec.VM.Drives), checkMounts(w.Spec.VM.Mounts), c.checkPrograms(), c.checkHost(w.Spec.VM), c.dryRun(), c.checkNested(ctx))
}

// dryRun renders the cloud-config with stand-ins for what is not known yet, so that a broken one is
// refused before any work.
func (c *creation) dryRun() error {
	ws := c.workspace
	ws.Hostname, ws.PublicKey, ws.UUID, ws.HostIP = "name", "ssh-ed25519 AAAA", uuid.NewString(), "127.0.0.2"
	ws.Packages = c.workload.Spec.Packages
	for _, mount := range c.workload.Spec.VM.Mounts {
		ws.Mounts = append(ws.Mounts, ninePMount(mount))
	}
	example := &Record{Spec: c.workload.Spec}
	if err := c.attach(example, nil); err != nil {
		return err
	}
	ws.Networks = example.networks()
	_, err := render(c.workload, ws, guest.Key{}, "token")
	return err
}

// checkNested refuses a workload that needs virtualisation in the guest where the guest would not
// get it. Emulation offers it always.
func (c *creation) checkNested(ctx context.Context) error {
	if !c.workload.Spec.NeedsNestedVM {
		return nil
	}
	a, err := c.Prober.Choose(ctx, c.request.Accelerator)
	if err != nil {
		return hostError("cannot choose an accelerator", err)
	}
	if a.Kind != qemu.KVM {
		return nil
	}
	for _, module := range []string{"kvm_intel", "kvm_amd"} {
		b, err := os.ReadFile(filepath.Join("/sys/module", module, "parameters/nested"))
		if flag := strings.TrimSpace(string(b)); err == nil && (flag == "Y" || flag == "1") {
			return nil
		}
	}
	return &ccloudvm.Error{Class: ccloudvm.ErrHost,
		Text: "the workload needs nested virtualisation, which is off here: load kvm_intel or kvm_amd with nested=1, or use --accel tcg"}
}

// reserve takes the name, its lock and an address in one step, so that parallel creates never
// choose the same.
func (c *creation) reserve(ctx context.Context) error {
	global, err := await(ctx, filepath.Join(c.Layout.State, allocationLock), "ccloudvm create", allocationWait)
	if err != nil {
		return hostError("the state directory is locked", err)
	}
	defer global.release()
	names, err := c.Names()
	if err != nil {
		return err
	}
	name, err := chooseName(c.request.Name, c.request.Workload, names)
	if err != nil {
		return err
	}
	address, err := c.address(names)
	if err != nil {
		return err
	}
	if c.lock, err = c.hold(ctx, name, "create"); err != nil {
		return err
	}
	c.record = &Record{Name: name, Workload: c.request.Workload, Request: c.again(), Spec: c.workload.Spec, UUID: uuid.NewString(), Address: address,
		User: c.workspace.User, SearchDomains: c.Caller.SearchDomains, Accelerator: c.request.Accelerator, SharePorts: sharePorts, Created: time.Now()}
	if err := c.attach(c.record, names); err != nil {
		c.lock.releaseAndRemove()
		return err
	}
	if err := os.Mkdir(c.Layout.Dir(name), 0o700); err != nil {
		c.lock.releaseAndRemove()
		return hostError("cannot make the instance's directory", err)
	}
	if err := c.save(c.record); err != nil {
		return c.undo(err)
	}
	return nil
}

func (c *creation) address(names []string) (netip.Addr, error) {
	vm := c.workload.Spec.VM
	if err := checkAddress(netip.Addr{}, serialPort(vm)); err != nil {
		return netip.Addr{}, err
	}
	if vm.HostIP != "" && vm.HostIP != allAddresses {
		addr := netip.MustParseAddr(vm.HostIP) // checked by workload.Check
		return addr, checkAddress(addr, vm.Ports)
	}
	elsewhere := slices.DeleteFunc(slices.Clone(vm.Ports), func(p ccloudvm.Port) bool { return p.HostIP == "" })
	if err := checkAddress(netip.Addr{}, elsewhere); err != nil {
		return netip.Addr{}, err
	}
	var taken []netip.Addr
	for _, name := range names {
		if r, err := c.Manager.load(name); err == nil {
			taken = append(taken, r.Address)
		}
	}
	return chooseAddress(c.Caller.UID, taken, vm.Ports)
}

// undo removes what was made, within its own deadline, or says what was kept.
func (c *creation) undo(cause error) error {
	name := c.record.Name
	if c.request.Keep {
		c.phases.end(true)
		c.record.Failure, c.record.Phases = strings.Split(cause.Error(), "\n")[0], c.phases.list
		return errors.Join(fmt.Errorf("%w\nThe instance was kept: see `ccloudvm logs %s`, go on with `ccloudvm create --resume %[2]s` or remove it with `ccloudvm delete %[2]s`", cause, name), c.save(c.record))
	}
	ctx, cancel := context.WithTimeout(context.Background(), destroyLimit)
	defer cancel()
	if err := c.destroy(ctx, name, c.lock); err != nil {
		return fmt.Errorf("%w\nWhat was made of %s could not be removed: %w", cause, name, err)
	}
	return cause
}
