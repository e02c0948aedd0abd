package usecase

import (
	"errors"
	"net/netip"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Schema 19 has added the encryption of tunnels.
func init() {
	sampleRows = append(sampleRows, func(tx store.Tx, _ string) (err error) {
		for _, n := range slices.Collect(state.Nodes.All(tx)) {
			n.Revoked = true
			n.Mesh = cluster.MeshStatus{
				Public: true, Encryption: cluster.EncryptionPreparing, Key: "a public key", Problem: "the port is in use", Tested: 7, Unreached: netip.MustParseAddr("192.0.2.9"),
			}
			err = errors.Join(err, state.Nodes.Put(tx, n))
		}
		return errors.Join(err, state.Encryptions.Put(tx, state.EncryptionRow{Step: cluster.EncryptionPreparing, Since: time.Now().UTC(), Declined: true}))
	})
}
