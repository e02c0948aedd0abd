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
		now, v := time.Now().UTC(), madeVolumeRow(tenant)
		r := cluster.Repository{
			ID: "bbbbbbbb-0000-4000-8000-0000000000b1", Name: "offsite", Tenant: tenant, Address: "s3:https://s3.example.com/shop",
			Sealed: []byte{1}, State: cluster.CopyReady, Created: now, Claimed: now, Indexed: now, Succeeded: now,
			Schedule: "@daily", Scheduled: now, Keep: cluster.Retention{Daily: 7},
			Run: cluster.BackupRun{Number: 1, Requested: now, Started: now, Finished: now, Result: cluster.BackupSucceeded, Subjects: 1, Done: 1},
		}
		b := cluster.Backup{
			ID: "bbbbbbbb-0000-4000-8000-0000000000b2", Name: "data-20270101-030000", Tenant: tenant, Repository: r.ID, Run: 1,
			State: cluster.CopyReady, Subject: cluster.Subject{Volumes: []cluster.Volume{v}}, Manifest: "0123abcd", Created: now, Taken: now,
			Parts: []cluster.Part{{ID: "4567abcd", Role: cluster.PartVolume, Volume: v.ID, Content: v.Content, SizeMiB: v.SizeMiB, Bytes: 1}},
		}
		deleted := b
		deleted.ID, deleted.Name = "bbbbbbbb-0000-4000-8000-0000000000b3", "data-20270101-020000"
		deleted.State, deleted.Deleted, deleted.Expired = cluster.CopyDeleted, now, true
		b.Lost, b.Undeleted = []string{v.LineageID()}, now
		return errors.Join(state.Repositories.Add(tx, r), state.Backups.Add(tx, b), state.DeletedBackups.Add(tx, deleted))
	})
}
