package usecase

import (
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

func init() {
	sampleRows = append(sampleRows, func(tx store.Tx, tenant string) error {
		return state.Audit.Put(tx, state.AuditRecord{
			Objects: []string{"web"}, Options: "--all",
			ID:         state.IDAfter(""),
			Time:       time.Now().UTC(),
			Tenant:     tenant,
			Class:      state.AuditRefused,
			User:       "ann@red",
			By:         cluster.BySession,
			Credential: "77777777-7777-4777-8777-777777777777",
			Address:    "192.0.2.1",
			Forwarded:  "198.51.100.7",
			Operation:  "update-user",
			Object:     "bob@red",
			Count:      1,
			Role:       cluster.RoleOwner,
			Result:     "refused",
			Reason:     "not-permitted",
			Omitted:    2,
		})
	})
}
