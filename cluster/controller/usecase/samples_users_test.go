package usecase

import (
	"errors"
	"time"

	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Schema 11 has added second factors.
func init() {
	sampleRows = append(sampleRows, func(tx store.Tx, id string) error {
		now := time.Now().UTC()
		tenant, err := state.Tenants.Get(tx, id)
		tenant.RequireSecondFactor = true
		factor := &state.SecondFactor{Sealed: []byte{1}, Step: 1, Recovery: []string{"00"}, Failures: 5, Blocked: now}
		user := state.User{ID: "bbbbbbbb-0000-4000-8000-0000000002fa", Tenant: id, Name: "enrolled", Created: now, Factor: factor}
		return errors.Join(err, state.Tenants.Put(tx, tenant), state.Users.Add(tx, user))
	})
}
