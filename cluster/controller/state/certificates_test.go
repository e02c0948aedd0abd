package state

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/store/memstore"
)

// The messages are those that 0.2 wrote.
func TestUpgradeRecoversCertificatesFromEvents(t *testing.T) {
	memory, old := memstore.New(), Schema()
	old.Migrations = old.Migrations[:2]
	db, err := memory.Open(t.Context(), old, nil)
	if err != nil {
		t.Fatal(err)
	}
	_, err = db.Update(t.Context(), func(tx store.Tx) error {
		err := errors.Join(Tenants.Put(tx, cluster.Tenant{ID: "t1", Name: "blue"}), Tenants.Put(tx, cluster.Tenant{ID: "t2", Name: "and"}))
		for i, message := range []string{
			`A certificate for an operator was issued to "root"; its serial number is a1.`,
			`A certificate for tenant blue and and was issued to "Ann \"A\" Müller"; its serial number is a2.`,
			`A certificate for tenant renamed was issued to "bob"; its serial number is a3.`,
			`Something else.`,
		} {
			err = errors.Join(err, Events.Put(tx, EventRow{Event: cluster.Event{ID: fmt.Sprint(i), Reason: "CertificateIssued", Message: message}}))
		}
		return err
	})
	if err := errors.Join(err, db.Close()); err != nil {
		t.Fatal(err)
	}
	if db, err = memory.Open(t.Context(), Schema(), nil); err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	want := []cluster.UserCertificate{
		{Serial: "a1", Name: "root", Tenants: []string{"admin"}},
		{Serial: "a2", Name: `Ann "A" Müller`, Tenants: []string{"t1", "t2"}},
		{Serial: "a3", Name: "bob"},
	}
	if diff := cmp.Diff(want, slices.Collect(Certificates.All(db.Latest()))); diff != "" {
		t.Errorf("(-want +got): %s", diff)
	}
}
