package usecase

import (
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Schema 24 has added kept logs.
func init() {
	sampleRows = append(sampleRows, func(tx store.Tx, tenant string) error {
		return state.KeptLogs.Put(tx, cluster.Log{
			Instance: "24242424-2424-4424-8424-242424242401", Node: "77777777-7777-4777-8777-777777777777", Tenant: tenant, Name: "web-1",
			Owners: cluster.OwnerNames{Tenant: "blue", Project: "shop", Service: "web", Job: "report"}, Ended: time.Now().UTC(),
		})
	})
}
