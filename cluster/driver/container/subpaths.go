package container

import (
	"encoding/json"
	"slices"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"

	"github.com/ciaocloud/ciao/cluster/driver"
	"github.com/ciaocloud/ciao/cluster/driver/subpath"
	"github.com/ciaocloud/ciao/cluster/storage"
)

// The engine resolves the sources of a container's mounts when it creates the container, at each
// start, and at each access to its files. Subpaths must be staged during those calls.

// labelSubpaths is the label of a container that lists its subpaths, as JSON.
const labelSubpaths = "ciao.subpaths"

type subpathRecord struct {
	Volume    string `json:"volume"` // its name, for messages
	Directory string `json:"directory"`
	Subpath   string `json:"subpath"`
}

// subpathsLabel is empty if the instance has no subpath.
func subpathsLabel(instance driver.Instance) string {
	var records []subpathRecord
	for _, v := range instance.Volumes {
		if v.Subpath != "" {
			records = append(records, subpathRecord{v.Name, v.Place.Directory, v.Subpath})
		}
	}
	if records == nil {
		return ""
	}
	label, _ := json.Marshal(records) // it holds only strings
	return string(label)
}

// stageSubpaths stages the subpaths of an existing container. A container inherits labels from its
// image, so a record counts only if it matches one of the container's mounts.
func stageSubpaths(id string, found container.InspectResponse) (release func(), err error) {
	var records []subpathRecord
	_ = json.Unmarshal([]byte(found.Config.Labels[labelSubpaths]), &records) // usually there is none
	var volumes []driver.Volume
	for _, r := range records {
		v := driver.Volume{Name: r.Volume, Place: storage.Place{Directory: r.Directory}, Subpath: r.Subpath}
		source := subpath.Source(id, v)
		if slices.ContainsFunc(found.HostConfig.Mounts, func(m mount.Mount) bool { return m.Source == source }) {
			volumes = append(volumes, v)
		}
	}
	return subpath.Stage(id, volumes)
}
