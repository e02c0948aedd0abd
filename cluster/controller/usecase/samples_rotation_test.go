package usecase

import (
	"errors"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Schema 21 has added the rotation of the CA.
func init() {
	sampleRows = append(sampleRows, func(tx store.Tx, _ string) (err error) {
		for _, c := range slices.Collect(state.Certificates.All(tx)) {
			c.CA, c.Outdated = "ca", true
			err = errors.Join(err, state.Certificates.Put(tx, c))
		}
		for _, r := range slices.Collect(state.Repositories.All(tx)) {
			r.Identity = "identity"
			err = errors.Join(err, state.Repositories.Put(tx, r))
		}
		for _, i := range slices.Collect(state.Ingress.All(tx)) {
			i.SealedEABKey = []byte("sealed")
			err = errors.Join(err, state.Ingress.Put(tx, i))
		}
		for _, n := range slices.Collect(state.Nodes.All(tx)) {
			n.MissedRotation = true
			err = errors.Join(err, state.Nodes.Put(tx, n))
		}
		now, step := time.Now().UTC(), cluster.RotationSigning
		return errors.Join(err,
			state.Rotations.Put(tx, state.Rotation{
				Certificate: []byte("DER"), CA: "ca", Origin: "one", Compromised: true, Step: step, Since: now, Skipped: []string{"two"}, Swept: now,
			}),
			state.RotationNodes.Put(tx, state.RotationProgress{Node: "one", CA: "ca", Confirmed: true, Step: step, Controller: step, Problem: "the disk is full"}))
	})
}
