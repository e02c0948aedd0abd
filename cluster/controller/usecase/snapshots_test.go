package usecase

import (
	"errors"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

func init() {
	sampleRows = append(sampleRows, func(tx store.Tx, tenant string) error {
		const snapshot, restore = "5aa95407-0000-4000-8000-000000000001", "5aa95407-0000-4000-8000-000000000002"
		const volume, node = "5aa95407-0000-4000-8000-000000000003", "5aa95407-0000-4000-8000-000000000004"
		taken := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
		parts := []cluster.Part{{ID: "0", Role: cluster.PartVolume, Volume: volume, Name: "data", Content: cluster.ContentFiles, SizeMiB: 8, Bytes: 100}}
		return errors.Join(
			state.Snapshots.Add(tx, cluster.Snapshot{
				ID:      snapshot,
				Name:    "before-upgrade",
				Tenant:  tenant,
				State:   cluster.CopyReady,
				Subject: cluster.Subject{Volumes: []cluster.Volume{{ID: volume, Name: "data", Tenant: tenant, SizeMiB: 8}}},
				Node:    node,
				Parts:   parts,
				Pause:   cluster.Duration(time.Second),
				Created: taken,
				Taken:   taken,
			}),
			state.Restores.Add(tx, cluster.Restore{
				ID:       restore,
				Tenant:   tenant,
				State:    cluster.CopyReady,
				Source:   cluster.RestoreSource{Snapshot: snapshot},
				Parts:    parts,
				Intact:   true,
				Node:     node,
				Created:  taken,
				Finished: taken,
			}))
	})
}
