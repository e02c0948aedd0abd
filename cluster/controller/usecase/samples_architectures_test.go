package usecase

import (
	"errors"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Schema 23 has added architectures.
func init() {
	sampleRows = append(sampleRows, func(tx store.Tx, _ string) (err error) {
		for _, n := range slices.Collect(state.Nodes.All(tx)) {
			n.Architecture, n.BootProblem = cluster.AMD64, "KVM lacks avx2"
			err = errors.Join(err, state.Nodes.Put(tx, n))
		}
		for _, image := range slices.Collect(state.Images.All(tx)) {
			image.Architecture = cluster.AMD64
			err = errors.Join(err, state.Images.Put(tx, image))
		}
		for _, v := range slices.Collect(state.Volumes.All(tx)) {
			v.Architecture = cluster.AMD64
			err = errors.Join(err, state.Volumes.Put(tx, v))
		}
		for _, i := range slices.Collect(state.Instances.All(tx)) {
			i.Architecture, i.Spec.Requirements.Architecture = cluster.AMD64, cluster.AMD64
			i.Refusals = []cluster.Refusal{{Node: "cccccccc-0000-4000-8000-000000000080", Reason: "no matching manifest", Architecture: cluster.ARM64}}
			err = errors.Join(err, state.Instances.Put(tx, i))
		}
		return err
	})
}
