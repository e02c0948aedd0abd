package usecase

import (
	"errors"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Schema 22 has added conversions.
func init() {
	sampleRows = append(sampleRows, func(tx store.Tx, _ string) (err error) {
		for _, m := range slices.Collect(state.Moves.All(tx)) {
			m.Storage = cluster.StorageLocal
			err = errors.Join(err, state.Moves.Put(tx, m))
		}
		for _, v := range slices.Collect(state.Volumes.All(tx)) {
			v.Converted = 1
			err = errors.Join(err, state.Volumes.Put(tx, v))
		}
		return err
	})
}
