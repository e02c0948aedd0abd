package foreign

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
)

type intelDisk struct {
	VolumeID   string      `yaml:"volume_id"`
	Size       int64       `yaml:"size" want:"a whole number of GiB"`
	Bootable   bool        `yaml:"bootable"`
	Ephemeral  bool        `yaml:"ephemeral"`
	Persistent *bool       `yaml:"persistent"` // until December 2016
	Source     intelSource `yaml:"source"`
}

type intelSource struct {
	Type    string `yaml:"type"`
	Source  string `yaml:"source"`
	Service string `yaml:"service"` // the name of type until November 2017
	ID      string `yaml:"id"`      // the name of source until then
}

func bootable(d intelDisk) bool { return d.Bootable }

func hasBootDisk(disks []intelDisk) bool { return slices.ContainsFunc(disks, bootable) }

// intelDisks translates disks to volumes, with the first bootable one in front.
func (t *translation) intelDisks(disks []intelDisk, spec *cluster.WorkloadSpec, from origins) {
	from["volumes"] = "disks"
	boot := slices.IndexFunc(disks, bootable)
	var order []int
	if boot >= 0 {
		order = append(order, boot)
	}
	for i := range disks {
		if i != boot {
			order = append(order, i)
		}
	}
	for n, i := range order {
		d, at := disks[i], fmt.Sprintf("disks[%d]", i)
		v := t.intelVolume(d, at)
		switch {
		case !d.Bootable:
		case spec.Kind == cluster.KindContainer:
			t.fail(at+".bootable", "a container cannot boot from a disk; remove the key")
		case v.Volume == "" && v.Image == "" && v.CopyOf == "" && v.SizeMiB > 0:
			t.fail(at+".bootable", "an empty disk cannot be booted; add source: {type: image, source: NAME}")
		case i != boot:
			t.ignore("the VM boots from the first bootable disk", at+".bootable")
		}
		if spec.Kind == cluster.KindContainer {
			// Intel's ciao mounts a volume at /volumes/ID, but a new one has no id yet.
			v.Target = "/volumes/" + cmp.Or(v.Volume, fmt.Sprintf("disk-%d", i+1))
			t.note(at, "is mounted at %q", v.Target)
		}
		spec.Volumes, from[fmt.Sprintf("volumes[%d]", n)] = append(spec.Volumes, v), at
	}
}

func (t *translation) intelVolume(d intelDisk, at string) cluster.VolumeSpec {
	if d.VolumeID != "" {
		t.ignore("volume_id names an existing volume, which is used as it is and kept", at+".size", at+".source", at+".ephemeral", at+".persistent")
		return cluster.VolumeSpec{Volume: strings.ToLower(d.VolumeID)}
	}
	if d.Size < 0 || d.Size > cluster.MaxVolumeMiB>>10 {
		t.fail(at+".size", "must be from 1 to %d, in GiB", cluster.MaxVolumeMiB>>10)
	}
	v := cluster.VolumeSpec{SizeMiB: d.Size << 10, Ephemeral: d.Ephemeral}
	if t.has(at + ".ephemeral") {
		t.ignore("ephemeral replaces it", at+".persistent")
	} else if d.Persistent != nil {
		v.Ephemeral = !*d.Persistent
	}
	at, s := at+".source", d.Source
	if s.Type != "" {
		t.ignore("type replaces it", at+".service")
	}
	if s.Source != "" {
		t.ignore("source replaces it", at+".id")
	}
	switch kind, source := cmp.Or(s.Type, s.Service, "empty"), cmp.Or(s.Source, s.ID); {
	case kind != "empty" && kind != "image" && kind != "volume":
		t.fail(at, "%q is not a type of source; use image, volume or empty", kind)
	case kind == "empty" && source != "":
		t.fail(at, "names %q, but the disk would be empty; write type: image or type: volume, or remove the name", source)
	case kind == "empty" && d.Size == 0:
		t.fail(strings.TrimSuffix(at, "source")+"size", "is missing; an empty disk needs a size in GiB")
	case kind != "empty" && source == "":
		t.fail(at, "does not say which %s to copy; add source: NAME", kind)
	case kind == "image":
		v.Image = source
	case kind == "volume":
		v.CopyOf = strings.ToLower(source)
	}
	return v
}
