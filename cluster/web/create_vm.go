package web

import (
	"cmp"
	"errors"
	"net/url"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/cluster/web/internal/specform"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// The defaults suit the cloud images of distributions: their disks are almost full, and systemd may
// need more than the usual ten seconds to shut down.
var (
	vmDefaults = api.CreateWorkload{Kind: cluster.KindVM, Requirements: api.Requirements{VCPUs: 1, MemoryMiB: 1024}, StopGrace: "1m"}
	vmPreset   = map[string]string{"disk": "10GiB", "firmware": string(cluster.BIOS)}
	vmSections = map[string]string{"more": "user-data firmware labels volumes"}
)

// vmData is the data of create-vm.html.
type vmData struct {
	runForm
	Disks    []api.Image
	Chosen   string // name of one of Disks
	SSHKeys  []api.SSHKey
	Detached []string // volumes with data
	NoLogin  bool     // ask whether the VM is meant to have no login
}

func vmForm(r *request) (page, error) {
	p, form, err := r.runPage("create-vm.html", vmDefaults, vmPreset, vmSections)
	if err != nil {
		return page{}, err
	}
	data := vmData{runForm: form, NoLogin: errors.Is(r.refusal, errNoLogin) || r.Value("no-login") != ""}
	if data.Disks, err = r.bootableDisks(); err != nil {
		return page{}, err
	}
	if data.SSHKeys, err = r.Client.SSHKeys(r.Context()); err != nil {
		return page{}, err
	}
	if data.Detached, err = r.detachedData(api.Workload{Kind: cluster.KindVM}); err != nil {
		return page{}, err
	}
	p.Command = r.command("create", "image", "debian", "--file", "debian-12.qcow2")
	if len(data.Disks) > 0 {
		data.Chosen = r.text("image", data.Disks[0].Name)
		p.Command = r.vmCommand(data.Chosen, data.Disks)
	}
	p.Data, p.watch = data, append(p.watch, api.ChangeImage, api.ChangeSSHKey)
	return p, nil
}

// bootable reports whether a tenant's VM can start from an image.
func bootable(i api.Image) bool {
	return i.State == cluster.ImageActive && i.Visibility != cluster.Internal && i.Format.Suits(cluster.KindVM)
}

// vmFrom returns the address of the form with a disk chosen.
func vmFrom(r *request, disk api.Image) string {
	return r.Path("create", "vm") + "?image=" + url.QueryEscape(disk.Name)
}

// bootableDisks lists the tenant's own disks first. A workload names its image, so one of the
// tenant's own hides a public one of the same name.
func (r *request) bootableDisks() ([]api.Image, error) {
	images, err := r.Client.Images(r.Context())
	own := map[string]bool{}
	for _, i := range images {
		own[i.Name] = own[i.Name] || i.Tenant != ""
	}
	images = slices.DeleteFunc(images, func(i api.Image) bool { return !bootable(i) || i.Tenant == "" && own[i.Name] })
	byName := nouns.ByName(nouns.Images.Name)
	sorting.Sort(images, func(a, b api.Image) int { return cmp.Or(cmp.Compare(b.Tenant, a.Tenant), byName(a, b)) })
	return images, err
}

func (r *request) vmCommand(disk string, disks []api.Image) string {
	w, err := r.vmWorkload()
	if err != nil {
		return noCommand
	}
	w.Name, w.Image = argument(w.Name, "my-vm"), disk
	fitDisk(&w, disks)
	r.applyAnyNode(&w)
	return r.workloadCommand(w, r.createCommand(w.Name, w.Name))
}

// fitDisk raises the size of a VM's disk to that of its image. The guest gets that much anyway, but
// only the workload's size is shown, reserved and counted.
func fitDisk(w *api.CreateWorkload, disks []api.Image) {
	const mib = 1 << 20
	if at := slices.IndexFunc(disks, func(i api.Image) bool { return i.Name == w.Image }); at >= 0 {
		w.Requirements.DiskMiB = max(w.Requirements.DiskMiB, (disks[at].DiskBytes+mib-1)/mib)
	}
}

// applyAnyNode lets a VM fail over if the form asks for that. A root disk cannot leave its node, so
// the VM boots from a volume instead.
func (r *request) applyAnyNode(w *api.CreateWorkload) {
	if r.Value("any-node") != "" {
		w.Volumes = []api.VolumeSpec{{Image: w.Image, SizeMiB: w.Requirements.DiskMiB}}
		w.Restart, w.Image, w.Requirements.DiskMiB = cluster.RestartAnyNode, "", 0
	}
}

var errNoLogin = invalid("nobody could log in, because cloud images have no password; add an SSH key or user data, or confirm that the image has its own login")

func createVM(r *request) (outcome, error) {
	wanted, err := r.vmWorkload()
	if err != nil {
		return outcome{}, err
	}
	instance, err := r.instanceRequest("")
	switch {
	case err != nil:
		return outcome{}, err
	case wanted.Image == "":
		return outcome{}, invalid("choose a disk image, or upload one")
	case wanted.Name == "":
		return outcome{}, invalid("enter a name for the VM")
	case len(wanted.SSHKeys)+len(instance.SSHKeyNames) == 0 && wanted.CloudInit == "" && r.Value("no-login") == "":
		return outcome{}, errNoLogin
	}
	disks, err := r.bootableDisks()
	if err != nil {
		return outcome{}, err
	}
	fitDisk(&wanted, disks)
	r.applyAnyNode(&wanted)
	return r.runWorkload(wanted, func(w api.Workload) (outcome, error) {
		instance.Workload, instance.Name = w.ID, w.Name
		return r.create(instance)
	})
}

func (r *request) vmWorkload() (w api.CreateWorkload, err error) {
	w = vmDefaults
	if w.SSHKeys, err = r.publicKeys("public-keys"); err != nil {
		return w, err
	}
	if err := r.applyFields(&w); err != nil {
		return w, err
	}
	w.Name, w.Firmware = r.text("name"), cluster.Firmware(r.text("firmware"))
	if w.Requirements.DiskMiB, err = parseSize(r.text("disk"), "disk size"); err != nil {
		return w, err
	}
	if w.Ports, err = specform.ParsePorts(r.Value("ports")); err != nil {
		return w, err
	}
	if r.text("user-data") == "" {
		return w, nil
	}
	// cloud-init recognizes user data by its first line, and ignores it otherwise.
	w.CloudInit = strings.TrimLeft(r.Value("user-data"), " \t\n\ufeff")
	if !strings.HasPrefix(w.CloudInit, "#") && !strings.HasPrefix(w.CloudInit, "Content-Type:") {
		return w, invalid("cloud-init would ignore this user data; begin it with the line #cloud-config, or with #!/bin/sh for a script")
	}
	return w, nil
}
