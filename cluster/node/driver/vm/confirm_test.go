package vm

import (
	"context"
	"errors"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestGuestGetsOnlyConfirmedDisks(t *testing.T) {
	b, ctx := newBench(t), t.Context()
	instance, cold, hot := b.instance(), volume(t, "cold"), volume(t, "hot ")
	instance.Volumes = []driver.Volume{cold}
	t.Cleanup(func() { b.Delete(context.Background(), instance.ID) })
	require.NoError(t, b.Create(ctx, instance, nil))
	wantState := func(want qemu.Status) {
		t.Helper()
		require.NoError(t, b.carrier(instance.ID).talk(ctx, func(monitor *qemu.Monitor) error {
			// The driver's monitor must leave a start in progress alone.
			_, err := b.ask(ctx, b.carrier(instance.ID), monitor, false)
			return errors.Join(err, expect(ctx, monitor, want))
		}))
	}
	for _, verdict := range []error{cluster.ErrConflict, nil} {
		err := b.StartConfirmed(ctx, instance.ID, func(context.Context) error {
			wantState(qemu.PreStart)
			b.has(t, "paused", instance.ID, cold)
			return verdict
		})
		if running, _ := b.carrier(instance.ID).Running(); !errors.Is(err, verdict) || running != (verdict == nil) {
			t.Fatalf("start with the verdict %v: %v, and QEMU runs: %t", verdict, err, running)
		}
	}
	wantState(qemu.Running)

	if err := b.AttachConfirmed(ctx, instance.ID, hot, func(context.Context) error { return cluster.ErrConflict }); !errors.Is(err, cluster.ErrConflict) {
		t.Errorf("attach: %v, want a conflict", err)
	}
	b.has(t, "refused", instance.ID, cold)
	require.NoError(t, b.AttachConfirmed(ctx, instance.ID, hot, func(context.Context) error { return nil }))
	b.has(t, "confirmed", instance.ID, cold, hot)
}
