package state

import (
	"errors"
	"net/netip"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// admitting admits instances of a workload for the tenant red.
func (f *fixture) admitting(w cluster.Workload, count int, batch *cluster.Batch) func(store.Tx) error {
	return func(tx store.Tx) error {
		template, err := Site{}.Template(tx, f.red.ID, w)
		if err != nil {
			return err
		}
		template.Count, template.Instance.Name = count, w.Name
		*batch, err = Admit(tx, template)
		return err
	}
}

// instances admits and unfolds instances of a workload.
func (f *fixture) instances(w cluster.Workload, count int) []cluster.Instance {
	f.Helper()
	var batch cluster.Batch
	f.must(f.admitting(w, count, &batch))
	f.must(func(tx store.Tx) error { _, err := Unfold(tx, batch.ID, false); return err })
	return slices.Collect(batch.Instances(0))
}

func (f *fixture) replacement(original cluster.Instance) (next cluster.Instance) {
	f.Helper()
	f.must(func(tx store.Tx) error {
		template, err := Site{}.Replacement(tx, original, "next")
		if err != nil {
			return err
		}
		batch, err := Admit(tx, template)
		next, _ = batch.Instance(0)
		return err
	})
	return next
}

// fill sets every empty part of a value to something else.
func fill(t *testing.T, v reflect.Value) {
	switch v.Interface().(type) {
	case time.Time:
		v.Set(reflect.ValueOf(time.Unix(7, 0).UTC()))
		return
	case netip.Addr:
		v.Set(reflect.ValueOf(netip.MustParseAddr("192.0.2.7")))
		return
	}
	switch kind := v.Kind(); {
	case kind == reflect.Struct:
		for i := range v.NumField() {
			fill(t, v.Field(i))
		}
	case !v.IsZero():
	case kind == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(t, v.Elem())
	case kind == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(t, v.Index(0))
	case kind == reflect.Map:
		key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		fill(t, key)
		fill(t, value)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(key, value)
	case kind == reflect.String:
		v.SetString("filled")
	case kind == reflect.Bool:
		v.SetBool(true)
	case v.CanInt():
		v.SetInt(7)
	case v.CanUint():
		v.SetUint(7)
	default:
		t.Fatalf("cannot fill a %s", v.Type())
	}
}

// A new field of Instance is covered without a change here. If a replacement must not inherit it,
// clear it in Template.batch and name it below.
func TestReplacementEqualsItsOriginal(t *testing.T) {
	identity := []string{"ID", "Name", "MAC", "Addresses", "FirstPort", "Created", "Replaces"}
	status := []string{
		"Desired", "State", "Changed", "Generation", "Node", "Bound", "Underlay", "Replacement", "Retired",
		"Reason", "Summary", "Refusals", "ExitCode", "Restarts", "Forgiven", "Crashed", "Explanation", "ImageVolumes", "Paths", "AgentLost", "Probe", "Check", "Answers",
		"Cause", "Root", "Purge", "Resize", "Restoring", "Routed", "Displaced", "Departing", "Drained", "Resuming", "Arriving",
	}
	f := newFixture(t)
	f.red.Permissions.PrivilegedContainers = true
	f.must(func(tx store.Tx) error { return Tenants.Put(tx, f.red) })
	original := f.instances(sizedWorkload(f.red.ID, 0), 1)[0]
	original.Desired, original.State, original.Generation = "", "", 0
	fill(t, reflect.ValueOf(&original).Elem())
	original.Spec.HostMounts, original.Spec.Devices = nil, nil // no grant suits both
	f.must(func(tx store.Tx) error {
		subnet, err := Subnets.Get(tx, original.Subnet)
		subnet.Network = original.Network
		return errors.Join(err, Subnets.Put(tx, subnet), Instances.Put(tx, original))
	})
	f.must(func(tx store.Tx) error {
		return errors.Join(
			Secrets.Add(tx, cluster.Secret{ID: "secret", Tenant: f.red.ID, Name: original.Spec.Secrets[0]}),
			SecurityGroups.Add(tx, cluster.SecurityGroup{ID: "group", Tenant: f.red.ID, Name: original.Spec.SecurityGroups[0]}))
	})

	next := f.replacement(original)
	for field, want := range reflect.ValueOf(original).Fields() {
		got := reflect.ValueOf(next).FieldByIndex(field.Index).Interface()
		own := slices.Contains(identity, field.Name) || slices.Contains(status, field.Name)
		switch same := reflect.DeepEqual(got, want.Interface()); {
		case own && same:
			t.Errorf("the replacement has inherited %s: %+v", field.Name, got)
		case !own && !same:
			t.Errorf("%s of the replacement is %+v, want %+v", field.Name, got, want)
		}
	}
}

// Subnets do not reach each other, so a replacement elsewhere would lose its peers.
func TestReplacementPrefersTheSubnetOfItsOriginal(t *testing.T) {
	f := newFixture(t)
	all := f.instances(sizedWorkload(f.red.ID, 0), 6)
	first, original := all[0], all[5]
	if first.Subnet == original.Subnet {
		t.Fatal("all are in one subnet: this shows nothing")
	}
	f.must(func(tx store.Tx) error { return errors.Join(ReleaseAddress(tx, first), Instances.Remove(tx, first)) })
	if next := f.replacement(original); next.Subnet != original.Subnet {
		t.Errorf("the replacement of %v has %v", original.Addresses, next.Addresses)
	}
}

func TestBatchesCountAgainstTheBound(t *testing.T) {
	f := newFixture(t)
	f.red.SubnetBits = cluster.MinSubnetBits
	f.must(func(tx store.Tx) error { return Tenants.Put(tx, f.red) })
	original := f.instances(sizedWorkload(f.red.ID, 500_000), 1)[0]
	var batch cluster.Batch
	f.refused("10,000 copies of 500 kB", cluster.ErrOverQuota, f.admitting(sizedWorkload(f.red.ID, 500_000), cluster.MaxBatch, &batch))

	// nothing is unfolded: each batch is one small row, and stands for many
	for count := 4096; count > 0; {
		err := f.try(f.admitting(sizedWorkload(f.red.ID, 500_000), count, &batch))
		switch {
		case errors.Is(err, cluster.ErrOverQuota):
			count /= 2
		case err != nil || Batches.Len(f.Latest()) > 20:
			t.Fatalf("after %d batches: %v", Batches.Len(f.Latest()), err)
		}
	}
	f.replacement(original) // an evacuation works at the bound
	f.refused("a tenant whose instances are in batches", cluster.ErrConflict, func(tx store.Tx) error {
		removed := Instances.Remove(tx, original)
		_, err := DeleteTenant(tx, f.red)
		return errors.Join(removed, err)
	})
}
