package reconciler

import (
	"errors"
	"slices"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop/looptest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/store/memstore"
)

func TestDeleteListsOnlyVolumesWithoutDataOnTheNode(t *testing.T) {
	db := openRows(t, memstore.New())
	looptest.Write(t, db, func(tx store.Tx) (err error) {
		for _, v := range []cluster.Volume{
			{ID: "new", Instance: "i"},
			{ID: "made-elsewhere", Instance: "i", Made: true, Node: "other"},
			{ID: "made-here", Instance: "i", Made: true, Node: "here"},
			{ID: "shared", Instance: "i", Made: true, Node: "other", Storage: cluster.StorageCeph},
			{ID: "new-and-shared", Instance: "i", Place: cluster.VolumePlace{Shared: true}},
			{ID: "new-in-ceph", Instance: "i", Storage: cluster.StorageCeph}, // the instance has left this node
			{ID: "detached"},
		} {
			err = errors.Join(err, state.Volumes.Put(tx, v))
		}
		return err
	})
	command := newDelete(db.Latest(), "here", "i", 1, 0)
	if slices.Sort(command.Unused); !command.Listed || !slices.Equal(command.Unused, []string{"made-elsewhere", "new"}) {
		t.Errorf("got %+v", command)
	}
}
