package web

import (
	"cmp"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/sorting"
)

var volumePages = pagesOf(nouns.Volumes, nounPages{
	word:     "volume",
	about:    "A volume keeps data when its instance is deleted, and can be attached to another one.",
	example:  []string{"create", "volume", "data", "--size", "10GiB"},
	create:   "Create volume",
	columns:  "name, state, size, used, instance, target, backed up, age",
	watch:    append([]string{api.ChangeMove}, copyChanges...),
	template: "volume.html",
}, itemHooks[api.Volume]{
	buttons: volumeButtons,
	loss: func(v api.Volume) string {
		if v.KeptFor == 0 {
			return "This volume of " + mib(v.SizeMiB) + " is deleted with any data on it. This cannot be undone."
		}
		return "This volume of " + mib(v.SizeMiB) + " is deleted. You can undelete it from Deleted data " + forUpTo(v.KeptFor) + "."
	},
	more: func(r *request, v api.Volume) (any, error) { return r.copiesOf(subjectOfVolume(v)) },
})

func volumeButtons(r *request, v api.Volume) (buttons []button) {
	switch {
	case len(v.Mounts()) > 1: // it would be taken from all of them
	case v.Instance != "":
		buttons = []button{{Label: "Detach", Path: r.Path("volumes", v.ID, "detach") + "?from=" + v.Instance, Post: true, operation: "detach-volume"}}
	case v.State == cluster.VolumeAvailable:
		buttons = []button{{Label: "Attach", Path: r.Path("volumes", v.ID, "attach"), Class: "primary", operation: "attach-volume"}}
	}
	if r.PathValue("ref") == "" { // the list has no room for more
		return buttons
	}
	buttons = append(buttons, moveButton(r, "volumes", v.ID, v.Node, v.Move)...)
	buttons = append(buttons, convertButton(r, v)...)
	return append(buttons, button{Label: "Grow or edit", Path: r.Path("volumes", v.ID, "edit"), operation: "configure-volume"})
}

func (s *Site) volumeRoutes() {
	volumePages.register(s)
	s.form("/new/volume", newVolumeForm, createVolume)
	s.form("/volumes/{ref}/attach", attachVolumeForm, attachVolume)
	s.action("/t/{tenant}/volumes/{ref}/detach", detachVolume, volumePages.detail)
}

// volumeSource splits the field source, which is image:REF, volume:REF or empty.
func volumeSource(r *request) (image, volume string) {
	kind, ref, _ := strings.Cut(r.text("source"), ":")
	if kind == "image" {
		return ref, ""
	}
	return "", ref
}

func newVolumeForm(r *request) (page, error) {
	images, err := r.Client.Images(r.Context())
	if err != nil {
		return page{}, err
	}
	volumes, err := r.Client.Volumes(r.Context())
	if err != nil {
		return page{}, err
	}
	images = slices.DeleteFunc(images, func(i api.Image) bool { return i.State != cluster.ImageActive })
	volumes = slices.DeleteFunc(volumes, func(v api.Volume) bool { return v.State != cluster.VolumeAvailable })
	sorting.SortStable(images, nouns.ByName(nouns.Images.Name))
	sorting.SortStable(volumes, nouns.Volumes.Order)
	image, volume := volumeSource(r)
	command := r.command(append([]string{"create", "volume", argument(r.text("name"), "data")},
		flags("--size", r.text("size", "10GiB"), "--image", image, "--volume", volume, "--storage", r.text("storage"))...)...)
	return volumePages.newForm(r, "Create a volume", command, map[string]any{"Images": imagePages.untyped.options(nouns.Items(images)), "Volumes": volumePages.untyped.options(nouns.Items(volumes)), "Left": r.quotaLeft(api.QuotaVolumes)})
}

func createVolume(r *request) (outcome, error) {
	wanted := api.CreateVolume{Name: r.text("name"), Storage: cluster.Storage(r.text("storage"))}
	wanted.Image, wanted.Volume = volumeSource(r)
	var err error
	if wanted.SizeMiB, err = volumeSize(r); err != nil {
		return outcome{}, err
	}
	volume, err := r.Client.CreateVolume(r.Context(), wanted)
	return volumePages.done(r, volume, "was created"), err
}

// volumeSize returns the field size in MiB, or zero if it is empty.
func volumeSize(r *request) (int64, error) { return parseSize(r.text("size"), "size") }

func attachVolumeForm(r *request) (page, error) {
	if err := r.need("attach-volume"); err != nil {
		return page{}, err
	}
	volume, err := volumePages.get(r)
	if err != nil {
		return page{}, err
	}
	instances, err := r.suggestedInstances()
	words := append([]string{"attach", "volume", volumePages.untyped.Name(volume), argument(r.text("instance"), "INSTANCE")}, flags("--target", r.text("target"))...)
	if r.Value("read_only") != "" {
		words = append(words, "--read-only")
	}
	return volumePages.itemForm(r, "attach", volume, r.command(words...), map[string]any{"Instances": instances}), err
}

func attachVolume(r *request) (outcome, error) {
	wanted := api.AttachVolume{Instance: r.text("instance"), Target: r.text("target"), ReadOnly: r.Value("read_only") != ""}
	volume, err := r.Client.AttachVolume(r.Context(), r.PathValue("ref"), wanted)
	if volume.State.Changing() {
		return volumePages.done(r, volume, "is being attached to "+wanted.Instance), err
	}
	return volumePages.done(r, volume, "was attached to "+wanted.Instance), err
}

func detachVolume(r *request) (outcome, error) {
	volume, err := r.Client.Volume(r.Context(), r.PathValue("ref"))
	if err = cmp.Or(err, r.sameInstance(volume.Instance)); err != nil {
		return outcome{}, err
	}
	volume, err = r.Client.DetachVolume(r.Context(), r.PathValue("ref"))
	if volume.State.Changing() {
		return volumePages.done(r, volume, "is being detached"), err
	}
	return volumePages.done(r, volume, "was detached"), err
}
