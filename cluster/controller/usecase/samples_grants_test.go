package usecase

import (
	"errors"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Schema 23 has added grants.
func init() {
	sampleRows = append(sampleRows, func(tx store.Tx, tenant string) (err error) {
		for _, w := range slices.Collect(state.Workloads.All(tx)) {
			w.Spec.HostMounts = []cluster.HostMount{{Grant: "media", Subpath: "films", Target: "/media", ReadOnly: true}}
			w.Spec.Devices = []cluster.Device{{Grant: "video", Subpath: "card1", Target: "/dev/dri/card0", ReadOnly: true}}
			err = errors.Join(err, state.Workloads.Put(tx, w))
		}
		nodes := []cluster.GrantNode{{Node: "77777777-7777-4777-8777-777777777777", MountPoint: "/mnt", MountRoot: "/", Identity: "/mnt/media", Warnings: []string{"none"}}}
		media := cluster.Grant{
			ID: "23232323-2323-4323-8323-232323232301", Tenant: tenant, Name: "media", Shared: true, Nodes: nodes, Created: time.Now().UTC(),
			HostResource: cluster.HostResource{Directory: "/mnt/media", Writable: true},
		}
		video := media
		video.ID, video.Name, video.HostResource = "23232323-2323-4323-8323-232323232302", "video", cluster.HostResource{Device: "/dev/dri"}
		return errors.Join(err, state.Grants.Put(tx, media), state.Grants.Put(tx, video))
	})
}
