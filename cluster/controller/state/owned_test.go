package state

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/store/memstore"
)

// fixture is a store with two tenants.
type fixture struct {
	*testing.T
	*store.DB
	red, blue cluster.Tenant
}

func newFixture(t *testing.T) *fixture {
	db, err := memstore.Open(t.Context(), Schema(), nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	f := &fixture{T: t, DB: db}
	for name, tenant := range map[string]*cluster.Tenant{"red": &f.red, "blue": &f.blue} {
		*tenant = cluster.Tenant{ID: uuid.NewString(), Name: name, SubnetBits: cluster.MaxSubnetBits, Quota: cluster.NoQuota()}
		f.must(func(tx store.Tx) error {
			return errors.Join(
				ClaimName(tx, TenantClaim(name), tenant.ID, "tenant", name),
				Tenants.Put(tx, *tenant),
				Usages.Put(tx, UsageRow{Tenant: tenant.ID}))
		})
	}
	return f
}

func (f *fixture) try(change func(store.Tx) error) error {
	_, err := f.Update(f.Context(), change)
	return err
}

func (f *fixture) must(change func(store.Tx) error) {
	f.Helper()
	if err := f.try(change); err != nil {
		f.Fatal(err)
	}
}

func (f *fixture) refused(what string, class error, change func(store.Tx) error) {
	f.Helper()
	if err := f.try(change); !errors.Is(err, class) {
		f.Errorf("%s: got %v, want %v", what, err, class)
	}
}

func sizedWorkload(tenant string, size int) cluster.Workload {
	id := uuid.NewString()
	spec := cluster.WorkloadSpec{Kind: cluster.KindContainer, Image: "busybox", Description: strings.Repeat("x", size)}
	return cluster.Workload{ID: id, Name: "w" + id, Tenant: tenant, Spec: spec.WithDefaults()}
}

func adding[T any](noun *Owned[T], row T) func(store.Tx) error {
	return func(tx store.Tx) error { return noun.Add(tx, row) }
}

func updating[T any](noun *Owned[T], row T) func(store.Tx) error {
	return func(tx store.Tx) error { return noun.Update(tx, row) }
}

// A table with rows of tenants that is no noun would be neither bounded nor deleted with them.
func TestRowsOfTenantsAreNouns(t *testing.T) {
	exceptions := map[string]string{
		Usages.Name():           "DeleteTenant deletes it",
		EarlierSources.Name():   "package secret bounds them, and DeleteTenant deletes them",
		Subnets.Name():          "the reconciler removes them after their CNCIs",
		KeptLogs.Name():         "TrimLogs bounds and removes them",
		Events.Name():           "they expire",
		DeletedKeys.Name():      "package user bounds and sweeps them",
		Audit.Name():            "package audit trims them",
		HostCertificates.Name(): "package acme bounds and removes them",
	}
	for _, table := range Schema().Tables {
		row := table.Untyped().RowType()
		_, owned := row.FieldByName("Tenant")
		noun := slices.ContainsFunc(Nouns(), func(n *AnyOwned) bool { return n.Untyped().Name() == table.Untyped().Name() })
		if owned && !noun && exceptions[table.Untyped().Name()] == "" {
			t.Errorf("table %s has rows of tenants: declare it with own", table.Untyped().Name())
		}
	}
}

func TestBoundInBytesRefusesOnlyGrowth(t *testing.T) {
	f := newFixture(t)
	const size = 1_000_000
	var kept []cluster.Workload
	for len(kept) < 2100 {
		w := sizedWorkload(f.red.ID, size)
		if err := f.try(adding(Workloads, w)); errors.Is(err, cluster.ErrOverQuota) {
			break
		} else if err != nil || len(kept) == 100 {
			t.Fatalf("after %d workloads of 1 MB: %v", len(kept), err)
		}
		kept = append(kept, w)
	}
	f.must(adding(Workloads, sizedWorkload(f.blue.ID, size)))
	f.must(adding(Workloads, sizedWorkload(Operator, size)))

	// as stored by a release without bounds
	older := []cluster.Workload{sizedWorkload(f.red.ID, size), sizedWorkload(f.red.ID, size)}
	for _, w := range older {
		f.must(func(tx store.Tx) error {
			return errors.Join(ClaimName(tx, Workloads.Any.Claim(w.Tenant, w.Name), w.ID, "workload", w.Name), Workloads.Put(tx, w))
		})
	}
	w := kept[0]
	f.must(updating(Workloads, w))
	w.Spec.Description = w.Spec.Description[:size-10]
	f.must(updating(Workloads, w))
	w.Spec.Description += "x"
	f.refused("a larger row", cluster.ErrOverQuota, updating(Workloads, w))
	f.refused("a small new row", cluster.ErrOverQuota, adding(Workloads, sizedWorkload(f.red.ID, 0)))
	for _, w := range append(older, kept[1]) {
		f.must(func(tx store.Tx) error { return Workloads.Remove(tx, w) })
	}
	f.must(adding(Workloads, sizedWorkload(f.red.ID, size)))
}

func TestBoundInNumberHoldsUnderConcurrency(t *testing.T) {
	f := newFixture(t)
	var writers sync.WaitGroup
	for n := range 2 * cluster.MaxTenantSSHKeys {
		writers.Go(func() {
			err := f.try(adding(SSHKeys, cluster.SSHKey{ID: uuid.NewString(), Tenant: f.red.ID, Name: fmt.Sprint("k", n)}))
			if err != nil && !errors.Is(err, cluster.ErrOverQuota) {
				t.Error(err)
			}
		})
	}
	writers.Wait()
	if got := SSHKeys.Len(f.Latest()); got != cluster.MaxTenantSSHKeys {
		t.Errorf("%d keys were stored, want %d", got, cluster.MaxTenantSSHKeys)
	}
}

func TestUpdateKeepsNamesAndQuota(t *testing.T) {
	f := newFixture(t)
	one := cluster.Volume{ID: uuid.NewString(), Tenant: f.red.ID, Name: "one", SizeMiB: 100}
	f.must(adding(Volumes, one))
	f.must(adding(Volumes, cluster.Volume{ID: uuid.NewString(), Tenant: f.red.ID, Name: "two", SizeMiB: 100}))
	f.red.Quota.DiskMiB = 10
	f.must(func(tx store.Tx) error { return Tenants.Put(tx, f.red) })

	changed := func(change func(*cluster.Volume)) func(store.Tx) error {
		v := one
		change(&v)
		return updating(Volumes, v)
	}
	f.refused("a taken name", cluster.ErrExists, changed(func(v *cluster.Volume) { v.Name = "two" }))
	f.refused("another owner", cluster.ErrNotFound, changed(func(v *cluster.Volume) { v.Tenant = f.blue.ID }))
	f.refused("growth beyond the quota", cluster.ErrOverQuota, changed(func(v *cluster.Volume) { v.SizeMiB++ }))
	f.must(changed(func(v *cluster.Volume) { v.Name, v.SizeMiB = "three", 40 }))
	if row, _ := Usages.Get(f.Latest(), f.red.ID); row.Usage != (cluster.Usage{Volumes: 2, DiskMiB: 140}) {
		t.Errorf("usage is %+v", row.Usage)
	}
}

func TestDeleteTenantLeavesNoRowOfIt(t *testing.T) {
	f := newFixture(t)
	for range 2*removalsPerTransaction + 1 {
		f.must(adding(Workloads, sizedWorkload(f.red.ID, 0)))
	}
	volume := cluster.Volume{ID: uuid.NewString(), Tenant: f.red.ID}
	f.must(adding(Volumes, volume))
	f.must(adding(Images, cluster.Image{ID: uuid.NewString(), Tenant: f.red.ID, Name: "root"}))
	f.must(adding(SSHKeys, cluster.SSHKey{ID: uuid.NewString(), Tenant: f.red.ID, Name: "key"}))
	f.must(adding(Workloads, sizedWorkload(f.blue.ID, 0)))
	more := true
	step := func(tx store.Tx) (err error) {
		more, err = DeleteTenant(tx, f.red)
		return err
	}
	f.refused("a tenant with a volume", cluster.ErrConflict, step)
	f.must(func(tx store.Tx) error { return Volumes.Remove(tx, volume) })
	for more = true; more; {
		f.must(step)
	}

	snapshot, err := f.Snapshot(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for row, err := range snapshot.Rows {
		if err != nil || strings.Contains(row.Path+string(row.Value), f.red.ID) {
			t.Errorf("row %s is left: %v", row.Path, err)
		}
	}
	if Workloads.Len(f.Latest()) != 1 {
		t.Error("the other tenant's workload is gone")
	}
	f.refused("a row of a deleted tenant", cluster.ErrNotFound, adding(Workloads, sizedWorkload(f.red.ID, 0)))
}

func TestOnlyOperatorsQualifyANameWithItsTenant(t *testing.T) {
	f := newFixture(t)
	red := cluster.SSHKey{ID: uuid.NewString(), Tenant: f.red.ID, Name: "laptop"}
	blue := cluster.SSHKey{ID: uuid.NewString(), Tenant: f.blue.ID, Name: "laptop"}
	f.must(adding(SSHKeys, red))
	f.must(adding(SSHKeys, blue))
	for _, c := range []struct {
		scope, ref, id string
		err            error
	}{
		{Operator, "laptop", "", cluster.ErrConflict},
		{Operator, f.red.ID + "/laptop", red.ID, nil},
		{f.blue.ID, "laptop", blue.ID, nil},
		{f.blue.ID, f.red.ID + "/laptop", "", cluster.ErrNotFound},
	} {
		f.must(func(tx store.Tx) error {
			if key, err := SSHKeys.Find(tx, c.scope, c.ref); key.ID != c.id || !errors.Is(err, c.err) {
				t.Errorf("%q in scope %q: got %q, %v; want %q, %v", c.ref, c.scope, key.ID, err, c.id, c.err)
			}
			return nil
		})
	}
}
