package web

import (
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

// convertButton returns the button on the page of a filesystem volume, if there is another storage.
func convertButton(r *request, v api.Volume) []button {
	if v.Content != cluster.ContentFiles || v.Move != "" || r.Tenant.ID == "" {
		return nil
	}
	if v.Storage != cluster.StorageCeph {
		if defaults, err := r.Client.VolumeDefaults(r.Context()); err != nil || !defaults.Ceph {
			return nil
		}
	}
	return []button{{Label: "Change storage…", Path: r.Path("volumes", v.ID, "convert"), operation: "convert-volume"}}
}

// conversionForm is the data of convert-volume.html.
type conversionForm struct {
	To   cluster.Storage
	Size string
}

func convertVolumeForm(r *request) (page, error) {
	if err := r.need("convert-volume"); err != nil {
		return page{}, err
	}
	v, err := volumePages.get(r)
	name, to, where := volumePages.untyped.Name(v), cluster.StorageCeph, "Ceph"
	if v.Storage == to {
		to, where = cluster.StorageLocal, "local storage"
	}
	return page{
		template: "convert-volume.html",
		Title:    "Move " + name + " to " + where,
		Crumbs:   []link{{Title: "Volumes", Path: r.Path("volumes")}, {Title: name, Path: r.Path("volumes", name)}},
		Command:  r.command(append([]string{"move"}, flags("--volume", name, "--storage", string(to), "--max-pause", r.text("max_pause"))...)...),
		Data:     conversionForm{to, mib(v.SizeMiB)},
		watch:    []string{api.ChangeTenant}, // the stream only updates the command
	}, err
}

func convertVolume(r *request) (outcome, error) {
	options, err := moveOptions(r)
	if err != nil {
		return outcome{}, err
	}
	m, err := r.Client.ConvertVolume(r.Context(), r.PathValue("ref"), api.Conversion{Storage: cluster.Storage(r.text("storage")), MaxPause: options.MaxPause})
	return outcome{to: r.Path("moves", m.ID), notice: "The move has begun."}, err
}

func cancelConversion(r *request) (outcome, error) {
	m, err := r.Client.CancelConversion(r.Context(), r.PathValue("ref"))
	return outcome{to: r.Path("moves", m.ID), notice: "The move is being cancelled."}, err
}
