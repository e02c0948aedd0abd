package state

import (
	"errors"
	"fmt"
	"log/slog"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/store/memstore"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestOneTenantCannotTakeAllPorts(t *testing.T) {
	require.Slow(t)
	db, err := memstore.Open(t.Context(), Schema(), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	// draw creates 50 instances, and returns how many of them got ports.
	draw := func(like cluster.Instance) (got int) {
		_, err := db.Update(t.Context(), func(tx store.Tx) (err error) {
			for range 50 {
				i := like
				i.ID, i.Kind = fmt.Sprint(Instances.Len(tx)), cluster.KindVM
				if err = errors.Join(err, DrawPorts(tx, &i, true), Instances.Create(tx, i)); i.FirstPort != 0 {
					got++
				}
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		return got
	}
	greedy := 0
	for range portBlocks / 50 {
		greedy += draw(cluster.Instance{Tenant: "green"})
	}
	if greedy != MaxPortBlocks {
		t.Errorf("one tenant got %d blocks, want %d", greedy, MaxPortBlocks)
	}
	if got := draw(cluster.Instance{Tenant: "blue"}); got != 50 {
		t.Errorf("%d of another tenant's 50 instances got ports", got)
	}
	if got := draw(cluster.Instance{Tenant: "green", Replaces: "1"}); got != 50 {
		t.Errorf("%d of 50 replacements got ports", got)
	}
}

func TestOneTenantCannotNameAllPorts(t *testing.T) {
	db, err := memstore.Open(t.Context(), Schema(), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	// name creates an instance with one port in each of 256 blocks.
	name := func(tenant string, first int) error {
		i := cluster.Instance{ID: fmt.Sprint(first), Tenant: tenant}
		for n := range 256 {
			i.Spec.Ports = append(i.Spec.Ports, cluster.PortSpec{Port: 1, Protocol: cluster.TCP, Address: cluster.AtCNCI, Published: first + n*portBlock})
		}
		_, err := db.Update(t.Context(), func(tx store.Tx) error {
			return errors.Join(instancePorts(i).take(tx, "", true), Instances.Create(tx, i))
		})
		return err
	}
	if err := errors.Join(name("green", 16000), name("green", 18000), name("green", 40000), name("blue", 20000)); err != nil {
		t.Fatal(err)
	}
	if err := name("green", 22000); !errors.Is(err, cluster.ErrConflict) {
		t.Errorf("beyond its share, a tenant got %v", err)
	}
}
