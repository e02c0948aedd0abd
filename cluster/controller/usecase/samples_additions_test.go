package usecase

import (
	"errors"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Schema 24 has added the record of what an instance was created with.
func init() {
	sampleRows = append(sampleRows, func(tx store.Tx, _ string) (err error) {
		for _, i := range slices.Collect(state.Instances.All(tx)) {
			i.Added = &cluster.Additions{Variables: []string{"MODE"}, SSHKeys: []int{0}, SSHKeyNames: []string{"laptop"}}
			err = errors.Join(err, state.Instances.Put(tx, i))
		}
		return err
	})
}
