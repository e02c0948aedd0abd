package web

import (
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// localData describes the values of api.Instance.LocalData.
var localData = map[string]string{
	api.LocalDisk:         "its root disk, which is on no volume",
	api.LocalImageVolumes: "its image's data directories (`VOLUME`) that are on no volume",
	api.LocalUnreported:   "any data directories (`VOLUME`) of its image that are on no volume",
}

// dataFate describes in prose what happens to data.
type dataFate struct {
	Lost, Undeletable, Kept []string
}

// forUpTo formats how long the controller would keep deleted data.
func forUpTo(kept cluster.Duration) string { return "for up to " + span(time.Duration(kept)) }

// dataOfDeletion lists the data that is deleted with instances, and the volumes that outlive them.
func (r *request) dataOfDeletion(instances []api.Instance) (dataFate, error) {
	var lost, undeletable, kept []string
	volumes, err := r.Client.Volumes(r.Context())
	if err != nil {
		return dataFate{}, err
	}
	sorting.SortStable(volumes, nouns.Volumes.Order)
	attached := volumesByInstance(volumes)
	var tenants map[string]string
	if r.Tenant.ID == "" {
		tenants = r.names(mapped(instances, func(i api.Instance) string { return i.Tenant })...)
	}
	for _, i := range instances {
		owner := i.Name + ": "
		if r.Tenant.ID == "" {
			owner = named(i.Tenant, tenants) + "/" + owner
		}
		switch what := localData[i.LocalData]; {
		case what == "", !i.OnlyCopy && i.Service != "": // a service copies it to a new volume
		case i.KeptFor > 0:
			undeletable = append(undeletable, owner+what+", "+forUpTo(i.KeptFor))
		default:
			lost = append(lost, owner+what)
		}
		for _, v := range attached[i.ID] {
			switch {
			case v.Ephemeral && v.ReadOnly && v.Image != "": // an unchanged copy of an upload
			case v.Ephemeral:
				lost = append(lost, owner+"the ephemeral "+describeVolume(v))
			default:
				kept = append(kept, owner+"the "+describeVolume(v))
			}
		}
	}
	return dataFate{abridged(lost), abridged(undeletable), abridged(kept)}, nil
}

// dataOfMembers is dataOfDeletion for the instances of a service or job.
func (r *request) dataOfMembers(filter client.InstanceFilter) (dataFate, error) {
	members, err := r.Client.Instances(r.Context(), filter)
	if err != nil {
		return dataFate{}, err
	}
	sorting.Sort(members, nouns.ByName(nouns.Instances.Name))
	return r.dataOfDeletion(members)
}

// volumesByInstance lists the volumes of each instance, each with the place of one of its mounts.
func volumesByInstance(volumes []api.Volume) map[string][]api.Volume {
	attached := map[string][]api.Volume{}
	for _, v := range volumes {
		for _, m := range v.Mounts() {
			v.Instance, v.Target, v.ReadOnly, v.Subpath = m.Instance, m.Target, m.ReadOnly, m.Subpath
			attached[m.Instance] = append(attached[m.Instance], v)
		}
	}
	return attached
}

func describeVolume(v api.Volume) string {
	text := "volume"
	if v.Name != "" {
		text += " `" + v.Name + "`"
	}
	if v.Target != "" {
		text += " at " + v.Target
	}
	return text + " (" + mib(v.SizeMiB) + ")"
}

func abridged(items []string) []string {
	if len(items) <= maxNamed {
		return items
	}
	return append(items[:maxNamed], "and "+number(len(items)-maxNamed)+" more")
}

// attachable returns the detached volumes that an instance of a kind can use.
func attachable(volumes []api.Volume, kind cluster.Kind) []api.Volume {
	volumes = slices.DeleteFunc(slices.Clone(volumes), func(v api.Volume) bool {
		return v.State != cluster.VolumeAvailable || v.Content != "" && v.Content != cluster.ContentFor(kind)
	})
	sorting.SortStable(volumes, nouns.Volumes.Order)
	return volumes
}

// detachedData names the volumes that may hold data, and that a new instance of a workload could
// use but does not get by itself.
func (r *request) detachedData(w api.Workload) ([]string, error) {
	volumes, err := r.Client.Volumes(r.Context())
	volumes = slices.DeleteFunc(attachable(volumes, w.Kind), func(v api.Volume) bool {
		for _, own := range w.Volumes {
			if own.Volume == volumePages.untyped.Name(v) || own.Volume == v.ID {
				return true
			}
		}
		return v.Content == "" && v.Image == "" && v.Source == ""
	})
	return abridged(mapped(volumes, func(v api.Volume) string { // as the field Volumes takes it
		return strings.TrimSuffix(volumePages.untyped.Name(v)+":"+v.LastTarget, ":")
	})), err
}

// discardedData returns the event of the last week that says that the instance has lost its local
// data, if there is one. The instance runs as if nothing had happened.
func (r *request) discardedData(i api.Instance) (*api.Event, error) {
	if i.LocalData == "" {
		return nil, nil
	}
	found, err := r.Client.LatestEvents(r.Context(), client.EventFilter{Instance: i.ID}, string(cluster.Warning), "", maxRecentEvents)
	for _, event := range found.Items {
		if event.Reason == "DataDiscarded" && time.Since(event.Time) < 7*24*time.Hour {
			return &event, nil
		}
	}
	return nil, err
}
