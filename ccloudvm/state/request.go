package state

import (
	"cmp"
	"fmt"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/egress"
	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/ccloudvm/layer"
	"github.com/ciaocloud/ciao/ccloudvm/workload"
)

// CreateRequest says what to create. The workload decides about zero fields.
type CreateRequest struct {
	Workload       string            // name, path or URL
	CloudInit      []workload.Source // cloud-configs that are merged into the workload's
	Name           string            // "": made of the workload's
	Overrides      Overrides
	PackageUpgrade bool
	Arch           string       `json:",omitempty"` // amd64 or arm64
	Accelerator    string       // auto (also ""), kvm or tcg
	ImagePolicy    image.Policy // where the base image may come from
	Keep           bool         // keep the instance when its creation fails
	Fresh          bool         // set all up, also where a layer is left of another instance
	// Inspect sees the rendered cloud-config before anything is booted, with proxy passwords in it;
	// may be nil.
	Inspect func(userData []byte) `json:"-"`
	// A project's instance is made from Loaded, which the user has consented to. No file is read.
	Loaded  *workload.Workload `json:"-"`
	Project *Project           `json:"-"`
	// Install, if set, lets the instance start from a layer with the project's dependencies.
	Install *layer.Install `json:"-"`
	// Consumer names the project's machine in [layer.Layer.Served].
	Consumer string `json:"-"`
	// Copy is the top of a git checkout. The guest gets a clone of it, and no writable mount.
	Copy      string     `json:",omitempty"`
	Throwaway *Throwaway `json:"-"`
}

// Overrides is what the command line says about the machine.
type Overrides struct {
	MemMiB, CPUs, DiskGiB, QEMUPort int
	Networks                        []string // all that it is in; [workload.NoNetwork] for none
	Mounts                          []ccloudvm.Mount
	Drives                          []ccloudvm.Drive
	Ports                           []ccloudvm.Port
	HostIP                          string
	AutoPorts                       *bool           `json:",omitempty"`
	Egress                          ccloudvm.Egress `json:",omitempty"`
	Allow                           []string        `json:",omitempty"` // more entries for the allow-list
	Secrets                         []egress.Secret `json:",omitempty"` // see [Record.Bind]
	// Ports replace only those with the same two numbers, not all with their port of the guest
	KeepPorts bool `json:"-"`
}

// Any tells whether there is one.
func (o Overrides) Any() bool { return !reflect.ValueOf(o).IsZero() }

// Merge changes the machine and notes that the command line said so.
func (o Overrides) Merge(vm *ccloudvm.VM, origins map[string]workload.Position) (err error) {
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
	if o.AutoPorts != nil {
		vm.AutoPorts = o.AutoPorts
		origins["vm.auto_ports"] = workload.Position{File: "--auto-ports"}
	}
	if o.HostIP != "" {
		vm.HostIP = HostIP(o.HostIP)
		origins["vm.host_ip"] = workload.Position{File: "--hostip"}
	}
	vm.Egress, err = egress.Extend(o.Egress.Or(vm.Egress), o.Allow)
	return err
}

func (o Overrides) ports(had []ccloudvm.Port) []ccloudvm.Port {
	if !o.KeepPorts {
		return workload.MergePorts(had, o.Ports)
	}
	ports := slices.Clone(had)
	for _, p := range o.Ports {
		if at := slices.IndexFunc(had, func(h ccloudvm.Port) bool { return SameHostPort(h, p) && h.Guest == p.Guest }); at >= 0 {
			ports[at] = p
		} else if !slices.Contains(ports, p) {
			ports = append(ports, p)
		}
	}
	return ports
}

// HostIP turns a word such as "localhost" into the host's address.
func HostIP(word string) string {
	return cmp.Or(map[string]string{"localhost": "127.0.0.1", "*": AllAddresses}[word], word)
}

// Apply merges the overrides into a workload's machine, and places its mounts for the guest's user.
func (o Overrides) Apply(w *workload.Workload, user string) (err error) {
	if err := o.Merge(&w.Spec.VM, w.Origins); err != nil {
		return err
	}
	Everywhere(&w.Spec.VM)
	w.Spec.VM.Mounts, err = PlaceMounts(w.Spec.VM.Mounts, user)
	return err
}

// WaysOut says what can be done with an instance whose creation was interrupted.
func WaysOut(r *Record) string {
	if r.Request == nil {
		return "delete it"
	}
	return r.ResumeCommand() + " continues it, or delete it"
}

// ResumeCommand names the command that continues the instance's creation.
func (r *Record) ResumeCommand() string {
	if a := r.Agent(); a != nil {
		return "`ccloudvm agent " + r.Name + "` in " + a.Dir
	} else if r.Project != nil {
		return "`ccloudvm up` in " + r.Project.Dir
	}
	return fmt.Sprintf("`ccloudvm create --resume %s`", r.Name)
}

// AllAddresses is the wildcard address of the host.
const AllAddresses = "0.0.0.0"

// Everywhere applies a wildcard vm.HostIP to the ports. The default SSH port stays on the
// instance's own address, because every instance has it.
func Everywhere(vm *ccloudvm.VM) {
	if vm.HostIP != AllAddresses {
		return
	}
	for i, p := range vm.Ports {
		if p.HostIP == "" && (p != ccloudvm.Port{Host: ccloudvm.DefaultSSHHostPort, Guest: ccloudvm.SSHPort}) {
			vm.Ports[i].HostIP = AllAddresses
		}
	}
}

// networks changes in which networks a machine is.
func (o Overrides) networks(vm *ccloudvm.VM, origins map[string]workload.Position) {
	if len(o.Networks) == 0 {
		return
	}
	vm.Networks = nil
	for i, name := range o.Networks {
		if name != workload.NoNetwork || len(o.Networks) > 1 {
			vm.Networks = append(vm.Networks, name)
			origins[fmt.Sprintf("vm.networks[%d]", i)] = workload.Position{File: "--network"}
		}
	}
}

// SameHostPort compares the host's port and the protocol, but not the address.
func SameHostPort(a, b ccloudvm.Port) bool { return a.Host == b.Host && a.Protocol == b.Protocol }

// systemDirectories are those that a guest needs to boot and to accept logins.
var systemDirectories = []string{"/bin", "/boot", "/dev", "/etc", "/etc/ssh", "/home", "/lib", "/proc", "/run", "/sbin", "/sys", "/usr", "/usr/bin", "/usr/lib", "/var", "/var/lib"}

// PlaceMounts keeps mounts from hiding what the guest needs. The home directory has the same path
// on both sides, and the guest's holds authorized_keys, so the host's is mounted at ~/Home.
func PlaceMounts(mounts []ccloudvm.Mount, user string) ([]ccloudvm.Mount, error) {
	home := "/home/" + user
	mounts = slices.Clone(mounts)
	for i, m := range mounts {
		m.GuestPath = InHome(m.GuestPath, user)
		mounts[i] = m
		switch place := m.InGuest(); {
		case place == home && m.GuestPath == "":
			mounts[i].GuestPath = home + "/Home"
		case place == home || place == home+"/.ssh" || slices.Contains(systemDirectories, place):
			return nil, &ccloudvm.Error{Class: ccloudvm.ErrInvalid, Text: fmt.Sprintf(
				"a mount at %s would hide files that the guest needs; choose another guest path, as in %s:/mnt/%s (guest_path in a workload)",
				place, m.Path, strings.TrimPrefix(filepath.Base(m.Path), "."))}
		}
	}
	return mounts, nil
}

// InHome expands the ~ of a guest path.
func InHome(path, user string) string {
	if path == "~" || strings.HasPrefix(path, "~/") {
		return "/home/" + user + path[1:]
	}
	return path
}
