package web

import (
	"cmp"
	"fmt"
	"strconv"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// These forms send only the fields that were edited, so that they undo no other user's change.

func (s *Site) resizeRoutes() {
	s.form("/volumes/{ref}/edit", editVolumeForm, editVolume)
	s.form("/instances/{ref}/resize", resizeInstanceForm, resizeInstance)
}

func editVolumeForm(r *request) (page, error) {
	if err := r.need("configure-volume"); err != nil {
		return page{}, err
	}
	volume, err := volumePages.get(r)
	if err != nil {
		return page{}, err
	}
	size, backup := sizeText(volume.SizeMiB), strconv.FormatBool(!volume.NoBackup)
	words := []string{"update", "volume", volumePages.untyped.Name(volume), "--size", cmp.Or(r.text("size"), size)}
	if r.edited("backup") {
		words = append(words, "--backup="+r.text("backup"))
	}
	return volumePages.itemForm(r, "edit", volume, r.command(words...), map[string]string{"Size": size, "Backup": backup}), nil
}

func editVolume(r *request) (result outcome, err error) {
	var wanted api.ConfigureVolume
	if r.edited("backup") {
		wanted.Backup = new(r.text("backup") != "false")
	}
	if r.edited("size") {
		if wanted.SizeMiB, err = volumeSize(r); err != nil {
			return outcome{}, err
		}
	}
	if wanted == (api.ConfigureVolume{}) {
		return outcome{to: r.Path("volumes", r.PathValue("ref")), notice: "Nothing was changed."}, nil
	}
	volume, err := r.Client.ConfigureVolume(r.Context(), r.PathValue("ref"), wanted)
	if volume.Growing {
		return volumePages.done(r, volume, "is growing to "+mib(volume.SizeMiB)), err
	}
	return volumePages.done(r, volume, "was saved"), err
}

func resizeInstanceForm(r *request) (page, error) {
	if err := r.need("resize-instance"); err != nil {
		return page{}, err
	}
	i, err := r.Client.Instance(r.Context(), r.PathValue("ref"))
	if err == nil && (i.Service != "" || i.Job != "") {
		return page{}, fmt.Errorf("%w: instance %s belongs to a service or job; change the requirements in its manifest or Compose file", cluster.ErrConflict, i.Name)
	}
	words := []string{"update", "instance", i.Name}
	inMiB := func(name string, present int64) string { // the flags take no unit
		n, _ := terminal.MiB(r.text(name, sizeText(present)), "MiB") // a mistake is reported when the form is sent
		return nonzero(int(n))
	}
	words = append(words, flags(
		"--vcpus", r.text("vcpus", strconv.FormatFloat(i.VCPUs, 'f', -1, 64)),
		"--memory-mib", inMiB("memory_mib", i.MemoryMiB),
		"--disk-mib", inMiB("disk_mib", i.DiskMiB))...)
	return page{
		template: "resize-instance.html",
		Title:    "Resize " + i.Name,
		Crumbs:   []link{{Title: "Instances", Path: r.Path("instances")}, {Title: i.Name, Path: r.Path("instances", i.Name)}},
		Command:  r.command(words...),
		Data:     i,
		watch:    []string{api.ChangeTenant}, // the stream only updates the command
	}, err
}

func resizeInstance(r *request) (outcome, error) {
	var problems cluster.Problems
	var wanted api.ResizeInstance
	if r.edited("vcpus") {
		var cpu cluster.CPU
		problems.AddIf(cpu.UnmarshalText([]byte(r.text("vcpus"))) != nil || cpu == 0, "vCPUs", "must be a number above zero, such as 2 or 0.25")
		wanted.VCPUs = float64(cpu) / float64(cluster.VCPU)
	}
	mebibytes := func(name, title string) int64 {
		if !r.edited(name) {
			return 0
		}
		n, err := terminal.MiB(r.text(name), "MiB")
		problems.AddIf(err != nil, title, "%v", err)
		return n
	}
	wanted.MemoryMiB, wanted.DiskMiB = mebibytes("memory_mib", "memory"), mebibytes("disk_mib", "disk")
	if err := problems.Err(); err != nil || wanted == (api.ResizeInstance{}) {
		return outcome{to: r.Path("instances", r.PathValue("ref")), notice: "Nothing was changed."}, err
	}
	i, err := r.Client.ResizeInstance(r.Context(), r.PathValue("ref"), wanted)
	return outcome{to: r.Path("instances", i.Name), notice: i.Name + " is being resized."}, err
}
