package data

import (
	"context"
	"fmt"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/internal/arch"
)

const (
	grownVolumeMiB = 2 * volumeMiB
	grownDiskMiB   = 1536 // the image tiny has 1024
)

var resizeTest = perKind("Resize", resize, "Memory and %s grow, and keep their data.",
	"Grows the volume, a VM's root disk and the memory of a running instance, and tries to shrink the volume.",
	"The instance sees the new sizes, and only a VM's memory needs a restart. The quota counts them. Shrinking is refused.")

func resize(ctx context.Context, t *bat.T) {
	grownMemoryMiB := 192 + arch.Host().MinMemoryMiB
	db := newStore(ctx, t, "kept")
	before := db.tenant.Usage(ctx)[api.QuotaDiskMiB]
	db.ciao(ctx, "update", "volume", "notes", "--size", mebibytes(grownVolumeMiB))
	t.Ciao(ctx, db.tenant.ID, "update", "volume", "notes", "--size", mebibytes(volumeMiB)).Refuses(t, "shrink the volume", 2, "notes")
	if grown := db.tenant.Usage(ctx)[api.QuotaDiskMiB] - before; grown != grownVolumeMiB-volumeMiB {
		t.Errorf("the usage of disk has grown by %g MiB, expected %d", grown, grownVolumeMiB-volumeMiB)
	}
	if db.Kind == cluster.KindVM {
		db.ciao(ctx, "update", "instance", "db", "--disk-mib", fmt.Sprint(grownDiskMiB))
		db.seesDisk(ctx, "vda", grownDiskMiB)
		db.seesDisk(ctx, "vdb", grownVolumeMiB)
		db.undisturbed(ctx, "growing its disks")
		db.ciao(ctx, "update", "instance", "db", "--memory-mib", fmt.Sprint(grownMemoryMiB), "--restart")
	} else {
		db.ciao(ctx, "update", "instance", "db", "--memory-mib", fmt.Sprint(grownMemoryMiB))
		db.undisturbed(ctx, "growing its memory")
	}
	db.run(ctx, "dd if=/dev/zero of=/dev/null bs=100M count=1") // its buffer exceeds the earlier memory
	db.has(ctx, "kept", "after growing")
	if used := db.tenant.Usage(ctx)[api.QuotaMemoryMiB]; used != float64(grownMemoryMiB) {
		t.Errorf("the usage of memory is %g MiB, expected %d", used, grownMemoryMiB)
	}
}

func mebibytes(count int) string { return fmt.Sprint(count, "MiB") }

func (s store) seesDisk(ctx context.Context, disk string, sizeMiB int) {
	s.t.Poll(ctx, bat.SettleTime, fmt.Sprintf("the guest's %s has %d MiB", disk, sizeMiB), func(ctx context.Context) (bool, string) {
		sectors := s.run(ctx, "cat /sys/block/"+disk+"/size")
		return sectors == fmt.Sprint(sizeMiB<<20/512), sectors + " sectors"
	})
}
