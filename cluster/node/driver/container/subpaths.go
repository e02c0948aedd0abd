package container

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"

	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/subpath"
	"github.com/ciaocloud/ciao/cluster/node/storage"
)

// The engine resolves the sources of a container's mounts when it creates the container, at each
// start, and at each access to its files. Subpaths and host mounts must be staged during those
// calls.

// labelSubpaths is the label of a container that lists its subpaths and host mounts, as JSON.
const labelSubpaths = "ciao.subpaths"

type subpathRecord struct {
	Volume    string `json:"volume"` // its name, for messages
	Directory string `json:"directory"`
	Subpath   string `json:"subpath"`

	Host *subpath.HostMount `json:"host,omitempty"` // in place of the other fields
}

// subpathsLabel is empty if the instance has nothing to stage.
func subpathsLabel(instance driver.Instance) string {
	var records []subpathRecord
	for _, v := range instance.Volumes {
		if v.Subpath != "" {
			records = append(records, subpathRecord{Volume: v.Name, Directory: v.Place.Directory, Subpath: v.Subpath})
		}
	}
	for _, m := range hostMounts(instance) {
		records = append(records, subpathRecord{Host: &m})
	}
	if records == nil {
		return ""
	}
	label, _ := json.Marshal(records) // it holds only strings and booleans
	return string(label)
}

// stageSubpaths stages the subpaths of an existing container. A container inherits labels from its
// image, so a record counts only if it matches one of the container's mounts.
func stageSubpaths(ctx context.Context, id string, found container.InspectResponse) (release func(), err error) {
	var records []subpathRecord
	_ = json.Unmarshal([]byte(found.Config.Labels[labelSubpaths]), &records) // usually there is none
	var volumes []driver.Volume
	var hosts []subpath.HostMount
	for _, r := range records {
		v := driver.Volume{Name: r.Volume, Place: storage.Place{Directory: r.Directory}, Subpath: r.Subpath}
		switch {
		case r.Host == nil && hasSource(found, subpath.Source(id, v)):
			volumes = append(volumes, v)
		case r.Host != nil && hasSource(found, r.Host.Source(id)):
			hosts = append(hosts, *r.Host)
		}
	}
	return stage(ctx, id, volumes, hosts)
}

func hasSource(found container.InspectResponse, source string) bool {
	return slices.ContainsFunc(found.HostConfig.Mounts, func(m mount.Mount) bool { return m.Source == source })
}

// stage makes the sources of volumes and host mounts exist until release is called.
func stage(ctx context.Context, id string, volumes []driver.Volume, hosts []subpath.HostMount) (release func(), err error) {
	if len(hosts) == 0 {
		return subpath.Stage(id, volumes)
	}
	first, err := hosts[0].Stage(ctx, id)
	if err != nil {
		return nil, err
	}
	rest, err := stage(ctx, id, volumes, hosts[1:])
	if err != nil {
		first()
		return nil, err
	}
	return func() { rest(); first() }, nil
}
