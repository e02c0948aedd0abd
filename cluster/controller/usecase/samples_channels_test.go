package usecase

import (
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Schema 18 has added channels.
func init() {
	sampleRows = append(sampleRows, func(tx store.Tx, tenant string) error {
		now := time.Now().UTC()
		notices := []cluster.Notice{{Kind: "service", ID: "s", Name: "web", TenantName: "red", Project: "shop", Similar: 1,
			Concern: &cluster.Concern{Severity: cluster.Error, Cause: cluster.CauseExit, Summary: "0 of 1 ready"}}}
		return state.Channels.Add(tx, cluster.Channel{
			ID: "cccccccc-0000-4000-8000-000000000018", Name: "team", Tenant: tenant, Type: cluster.ChannelMail, ErrorsOnly: true,
			From: "ciao@example.com", To: []string{"ann@example.com"}, Trusted: true, Sealed: []byte{1}, Version: 1, Created: now,
			Told: []cluster.ToldEntry{{
				Kind: "service", ID: "s", Name: "web", Tenant: tenant, Cause: cluster.CauseExit, Level: 2, Similar: 1,
				Outage: now.Unix(), Silent: true, Over: true, Resolved: now, Relapses: 1,
			}},
			Outbox: &cluster.Notification{
				ID: "n", Time: now, Cluster: "lab", Channel: "team", TenantName: "red",
				Appeared: notices, Improved: notices, Resolved: []cluster.Notice{{Kind: "job", Name: "report"}}, Omitted: 1, Errors: 1, Warnings: 1,
			},
			Debt: now, Delivered: now, Failing: now, Reason: "no answer",
		})
	})
}
