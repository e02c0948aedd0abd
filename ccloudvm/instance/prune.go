package instance

import (
	"context"
	"fmt"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/disks"
	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/ccloudvm/state"
)

// PruneOptions says what Prune removes besides unused layers and base images.
type PruneOptions struct {
	Downloads bool // the downloads of workloads, and unused networks
	AllImages bool // also the images that bat and singlevm built
	DryRun    bool // remove nothing
}

// Prune removes what no instance needs, and returns what it removed or would remove.
func (m *Manager) Prune(ctx context.Context, store *image.Store, o PruneOptions) (removed []disks.Usage, err error) {
	prune := func(names []string) error {
		for _, name := range names {
			if r, err := m.Layout.Load(name); err == nil && !r.Complete && state.Held(m.Layout.Dir(name)+state.LockSuffix) {
				return &ccloudvm.Error{Class: ccloudvm.ErrState, Text: fmt.Sprintf("%s is being created: try again when it is ready", name)}
			}
		}
		list, err := m.Disks().Usage(store)
		if err != nil {
			return err
		}
		for _, u := range list {
			// ccloudvm boots only those built images that come with a kernel.
			forClusters := u.Image.Origin == image.Built && u.Image.Kernel == ""
			if len(u.UsedBy) > 0 || u.What == "instance" || u.What == "downloads" && !o.Downloads || forClusters && !o.AllImages {
				continue
			}
			if !o.DryRun {
				if err := m.Disks().Remove(store, u); err != nil {
					return ccloudvm.HostError("cannot remove "+u.Path, err)
				}
			}
			removed = append(removed, u)
		}
		if !o.Downloads {
			return nil
		}
		networks, err := m.pruneNetworks(ctx, names, o.DryRun)
		for _, name := range networks {
			removed = append(removed, disks.Usage{What: "network", Name: name, UsedBy: []string{}})
		}
		return err
	}
	err = m.Layout.Bases().Locked(ctx, func() error { return m.Layout.Allocate(ctx, prune) })
	return removed, err
}
