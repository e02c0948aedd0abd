package usecase

import (
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

func init() {
	sampleRows = append(sampleRows, func(tx store.Tx, tenant string) error {
		now := time.Now().UTC()
		return state.SecurityGroups.Add(tx, cluster.SecurityGroup{
			ID:      "5ec00000-0000-4000-8000-000000000001",
			Name:    "db",
			Tenant:  tenant,
			Project: "shop",
			Inbound: cluster.Rules{Allow: []cluster.Rule{
				{From: "app", Port: cluster.PortRange{First: 5432, Last: 5432}},
				{From: "192.0.2.0/24", Protocol: cluster.UDP, Port: cluster.PortRange{First: 8000, Last: 8100}},
			}},
			Outbound: cluster.Rules{None: true},
			Created:  now,
			Changed:  now,
		})
	})
}
