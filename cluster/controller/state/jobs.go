package state

import (
	"cmp"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/store"
)

// Jobs block the deletion of their tenant, as their instances do.
var Jobs = own(Noun[cluster.Job]{
	Table:   "jobs",
	Word:    "job",
	Meta:    func(j cluster.Job) Meta { return Meta{ID: j.ID, Tenant: j.Tenant, Name: j.Name} },
	Bound:   Bound{Rows: 1000, Bytes: 16 << 20},
	Cascade: BlockTenant,
})

// JobName is the name of a job, or its id when it is gone.
func JobName(r store.Reader, id string) string {
	row, _ := Jobs.Get(r, id)
	return cmp.Or(row.Name, id)
}
