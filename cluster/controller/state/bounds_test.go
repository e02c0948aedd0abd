package state

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/store/memstore"
)

func TestUpgradeLeavesRoomForWhatIsStored(t *testing.T) {
	memory, old := memstore.New(), Schema()
	old.Migrations = old.Migrations[:2]
	db, err := memory.Open(t.Context(), old, nil)
	if err != nil {
		t.Fatal(err)
	}
	_, err = db.Update(t.Context(), func(tx store.Tx) (err error) {
		for n := range 40 {
			err = errors.Join(err, SSHKeys.Put(tx, cluster.SSHKey{ID: fmt.Sprint(n), Tenant: "large"}))
		}
		return errors.Join(err,
			Usages.Put(tx, UsageRow{Tenant: "large", Usage: cluster.Usage{Images: 1}}),
			Images.Put(tx, cluster.Image{ID: "i", Tenant: "large", Bytes: 200 << 30}),
			Usages.Put(tx, UsageRow{Tenant: "small"}),
			SSHKeys.Put(tx, cluster.SSHKey{ID: "k", Tenant: "small"}))
	})
	if err := errors.Join(err, db.Close()); err != nil {
		t.Fatal(err)
	}
	if db, err = memory.Open(t.Context(), Schema(), nil); err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	for _, want := range []UsageRow{
		{Tenant: "small"},
		{Tenant: "large", Usage: cluster.Usage{Images: 1}, Bounds: map[string]cluster.Limit{"stored_ssh_keys": 80, "stored_images_mib": 400 << 10}},
	} {
		got, _ := Usages.Get(db.Latest(), want.Tenant)
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("(-want +got): %s", diff)
		}
	}
}

// TestDefaultsAdmitOrdinaryInstances: two full requests of VMs with 4 KiB of cloud-init fit, also
// while they are still batches.
func TestDefaultsAdmitOrdinaryInstances(t *testing.T) {
	db, err := memstore.Open(t.Context(), Schema(), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	tenant := cluster.Tenant{ID: "blue", SubnetBits: cluster.DefaultSubnetBits, Quota: cluster.NoQuota()}
	_, err = db.Update(t.Context(), func(tx store.Tx) error {
		return errors.Join(Tenants.Put(tx, tenant), Usages.Put(tx, UsageRow{Tenant: tenant.ID}))
	})
	spec := cluster.WorkloadSpec{Kind: cluster.KindVM, CloudInit: strings.Repeat("#", 4<<10)}.WithDefaults()
	for _, name := range []string{"one", "two"} {
		_, refusal := db.Update(t.Context(), func(tx store.Tx) error {
			_, err := Admit(tx, Template{Instance: cluster.Instance{Name: name, Tenant: tenant.ID, Spec: spec}, Count: cluster.MaxBatch})
			return err
		})
		err = errors.Join(err, refusal)
	}
	if err != nil {
		t.Error(err)
	}
}
