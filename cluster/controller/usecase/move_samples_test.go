package usecase

import (
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

func init() {
	sampleRows = append(sampleRows, func(tx store.Tx, tenant string) error {
		now, v := time.Now().UTC(), madeVolumeRow(tenant)
		return state.Moves.Add(tx, cluster.Move{
			ID: "bbbbbbbb-0000-4000-8000-0000000000d1", Tenant: tenant, Subject: v.ID, Name: "volume " + v.Name, Volumes: []string{v.ID},
			From: "bbbbbbbb-0000-4000-8000-0000000000d2", To: v.Node, Evacuation: true, Chosen: true, Refused: []string{"bbbbbbbb-0000-4000-8000-0000000000d3"},
			Options: cluster.MoveOptions{Restart: true, MaxPause: cluster.DefaultMovePause, Bandwidth: 1 << 20},
			Phase:   cluster.MoveDone, Warnings: []string{"none"}, Attempt: "bbbbbbbb-0000-4000-8000-0000000000d4", Attempts: 2, Installed: true,
			Sent: 1, Pause: cluster.Duration(time.Second), Created: now, Finished: now,
		})
	})
}
