package usecase

import (
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

func init() {
	sampleRows = append(sampleRows, func(tx store.Tx, tenant string) error {
		deleted := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
		return state.Deletions.Put(tx, cluster.Deletion{
			ID:      "0de1e7ed-0000-4000-8000-000000000001",
			Tenant:  tenant,
			Subject: cluster.Subject{Instance: &cluster.Instance{ID: "0de1e7ed-0000-4000-8000-000000000002", Name: "db-1", Tenant: tenant}},
			Node:    "0de1e7ed-0000-4000-8000-000000000003",
			Parts:   []cluster.Part{{ID: "0", Role: cluster.PartImageVolume, Target: "/data", Content: cluster.ContentFiles}},
			Awaited: true,
			Deleted: deleted,
			Expires: deleted.Add(cluster.DefaultKeepDeleted),
		})
	})
}
