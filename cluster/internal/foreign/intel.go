package foreign

import (
	"path/filepath"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/yamlfile"
)

// intelFile has the keys of all versions of Intel's workload file.
type intelFile struct {
	Name         string            `yaml:"name"` // our addition; the default is the file's name
	Description  string            `yaml:"description"`
	VMType       string            `yaml:"vm_type"`
	FWType       string            `yaml:"fw_type"`
	ImageName    string            `yaml:"image_name"`
	ImageID      string            `yaml:"image_id"` // until July 2017
	CloudInit    string            `yaml:"cloud_init"`
	Requirements intelRequirements `yaml:"requirements"`
	Defaults     intelRequirements `yaml:"defaults"` // until November 2017
	Disks        []intelDisk       `yaml:"disks" like:"{size: 20, ephemeral: true}"`
}

type intelRequirements struct {
	VCPUs      cluster.CPU `yaml:"vcpus"`
	MemMB      int64       `yaml:"mem_mb"`  // in MiB
	DiskMB     int64       `yaml:"disk_mb"` // until January 2017
	NodeID     string      `yaml:"node_id"`
	Hostname   string      `yaml:"hostname"`
	Privileged bool        `yaml:"privileged"`
}

// IntelWorkload translates a workload file of Intel's ciao. file is its path, and read returns the
// contents of the cloud-init file that it names. The first note names the format.
func IntelWorkload(file string, document yamlfile.Document, read func(path string) ([]byte, error)) (Workload, []string, error) {
	var f intelFile
	var w Workload
	// A misspelt source or volume_id would make a disk empty.
	t := decode(document, &f, func(p yamlfile.Problem) bool { return strings.Contains(p.Text, "is not a key of disks[") })
	if kind := t.intelKind(f); !t.failed() {
		spec := cluster.WorkloadSpec{Kind: kind, Description: f.Description}
		from := origins{"": "", "description": "description", "cloud_init": "cloud_init", "command": "cloud_init"}
		t.intelDisks(f.Disks, &spec, from)
		t.intelImage(f, &spec, from)
		t.intelFirmware(f.FWType, &spec)
		t.intelRequirements(f, &spec, from)
		t.intelCloudInit(file, f.CloudInit, read, &spec)
		w = t.workload(t.intelName(file, f.Name), spec, from)
	}
	notes, err := t.result(file, Intel)
	return w, notes, err
}

func (t *translation) intelName(file, written string) string {
	if written != "" {
		return t.claim("name", written)
	}
	base := filepath.Base(file)
	name := nameFrom(strings.TrimSuffix(base, filepath.Ext(base)))
	if name == "" {
		t.fail("", "the workload is named after the file, whose name has no letter from a to z and no digit; rename the file, or add name: NAME")
	}
	return name
}

func (t *translation) intelKind(f intelFile) cluster.Kind {
	switch {
	case f.VMType == "qemu":
		return cluster.KindVM
	case f.VMType == "docker":
		return cluster.KindContainer
	case t.failed():
	case f.VMType == "":
		t.fail("vm_type", "is missing; use qemu or docker")
	default:
		t.fail("vm_type", "%q is not a type; use qemu or docker", f.VMType)
	}
	return ""
}

func (t *translation) intelImage(f intelFile, spec *cluster.WorkloadSpec, from origins) {
	switch {
	case spec.Kind == cluster.KindContainer:
		spec.Image, from["image"] = f.ImageName, "image_name"
		t.ignore("a container runs the image that image_name names", "image_id")
	case hasBootDisk(f.Disks):
		t.ignore("the VM boots from its bootable disk", "image_id", "image_name")
	case f.ImageID != "":
		spec.Image, from["image"] = f.ImageID, "image_id"
		t.ignore("the VM boots from image_id", "image_name")
	case f.ImageName != "":
		spec.Image, from["image"] = f.ImageName, "image_name"
	default:
		t.fail("disks", "a VM needs a bootable disk, such as {source: {type: image, source: NAME}, bootable: true}")
	}
}

func (t *translation) intelFirmware(written string, spec *cluster.WorkloadSpec) {
	switch {
	case spec.Kind == cluster.KindContainer:
		t.ignore("a container has no firmware", "fw_type")
	case written == "efi":
		spec.Firmware = cluster.UEFI
	case written != "legacy" && written != "":
		t.fail("fw_type", "%q is not a firmware; use efi or legacy", written)
	}
}

func (t *translation) intelRequirements(f intelFile, spec *cluster.WorkloadSpec, from origins) {
	key, r := "requirements", f.Requirements
	if t.has(key) {
		t.ignore("requirements replaces it", "defaults")
	} else if t.has("defaults") {
		key, r = "defaults", f.Defaults
	}
	for ours, theirs := range map[string]string{"vcpus": "vcpus", "memory_mib": "mem_mb", "disk_mib": "disk_mb", "node": "node_id", "hostname": "hostname"} {
		from["requirements."+ours] = key + "." + theirs
	}
	spec.Requirements = cluster.Requirements{
		VCPUs:     r.VCPUs,
		MemoryMiB: t.memory(key+".mem_mb", r.MemMB, leastMemory(*spec)),
		DiskMiB:   r.DiskMB,
		Node:      strings.ToLower(r.NodeID),
		Hostname:  r.Hostname,
	}
	if spec.BootsFromVolume() {
		spec.Requirements.DiskMiB = 0
		t.ignore("the VM boots from a volume, whose size is under disks", key+".disk_mb")
	}
	if spec.Kind == cluster.KindContainer {
		spec.Privileged, from["privileged"] = r.Privileged, key+".privileged"
	} else if r.Privileged {
		t.ignore("only containers can be privileged", key+".privileged")
	}
}

// leastMemory is the smallest amount of memory, in MiB, that a workload's validation accepts.
func leastMemory(spec cluster.WorkloadSpec) int64 {
	switch {
	case spec.Firmware == cluster.UEFI:
		return 256
	case spec.Kind == cluster.KindVM:
		return 64
	}
	return cluster.MinMemoryMiB
}
