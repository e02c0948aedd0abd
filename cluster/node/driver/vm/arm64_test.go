package vm

import (
	"errors"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/drivertest"
	"github.com/ciaocloud/ciao/internal/arch"
	"github.com/ciaocloud/ciao/internal/require"
)

// The workload has the default firmware, and the cluster a CPU model for its x86-64 nodes.
func TestARM64Guest(t *testing.T) {
	require.Slow(t)
	arm := arch.Of(arch.ARM64)
	require.ImageBuilder(t)
	require.Command(t, arm.QEMU)
	from, to := newBench(t).withModel(t, "x86-64-v3"), newBench(t)
	from.arch, to.arch = arm, arm
	store, err := image.Open("")
	require.NoError(t, err)
	tiny, err := store.TinyFor(t.Context(), arm.Name, nil)
	require.NoError(t, err)

	instance, data := from.instance(), volume(t, "data")
	if err := from.Create(t.Context(), instance, nil); !errors.Is(err, cluster.ErrInvalid) {
		t.Fatalf("with too little memory for UEFI: %v", err)
	}
	instance.Spec.Requirements.MemoryMiB, instance.Spec.Image = 256, "tiny"
	instance.Image = &driver.Image{Path: tiny.Disk, ImageContent: cluster.ImageContent{Name: "tiny", Format: cluster.FormatQcow2}}
	from.begin(t, instance)
	from.awaitBoot(t, instance.ID, 1)
	require.NoError(t, from.Attach(t.Context(), instance.ID, data))
	instance.Volumes = []driver.Volume{data}
	from.types(t, instance.ID, "until [ -e "+byID(data)+" ]; do sleep 1; done; kept=$(uname -m); echo $kept", arm.Uname)

	j := newJourney(t, from, to, instance, true)
	j.succeeds(t)
	j.commit(t)
	to.types(t, instance.ID, "echo $kept $(head -c 4 "+byID(data)+")", arm.Uname+" data")
	require.NoError(t, to.Detach(t.Context(), instance.ID, data.ID))
	require.NoError(t, to.Stop(t.Context(), instance.ID, drivertest.Patience))
	if status := to.becomes(t, instance.ID, driver.Ended); status.Killed {
		t.Errorf("it ignored the power button: %+v", status)
	}
}
