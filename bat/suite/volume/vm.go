package volume

import (
	"context"
	"fmt"
	"strings"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

// watching tells on the console which disks there are beside the machine's own, whenever that
// changes, with the first four letters of each; it writes mine to one that begins with nothing.
const watching = `#cloud-config
bootcmd:
- |
  watch() {
    while :; do
      now=
      for disk in /sys/block/vd[b-z]; do
        [ -e "$disk/serial" ] || continue
        name=${disk##*/}
        [ -n "$(head -c 4 "/dev/$name")" ] || printf mine | dd of="/dev/$name" conv=fsync
        now="$now; disk $(cat "$disk/serial") has $(head -c 4 "/dev/$name")"
      done 2>/dev/null
      [ "${now:-; no disk}" = "$before" ] || echo "${now:-; no disk}."
      before=${now:-; no disk}
      usleep 100000
    done
  }
  watch &
`

// runningMachine gives a machine, which has booted from a volume, a disk, which its guest finds and
// writes to, takes it away and gives it again.
func runningMachine(ctx context.Context, t *bat.T) {
	t.NeedKind(ctx, cluster.KindVM)
	tenant := t.Tenant(ctx)
	recipe := t.Cluster.SleeperOf(cluster.KindVM, "watching")
	tenant.Volume(ctx, api.CreateVolume{Name: "root", Image: recipe.Image})
	recipe.CloudInit, recipe.Image, recipe.Volumes = watching, "", []api.VolumeSpec{{Volume: "root"}}
	vm := tenant.Launch(ctx, recipe, "vm")
	made := tenant.Volume(ctx, api.CreateVolume{Name: "data", SizeMiB: 1})
	place := home(t, vm.Node)
	disk := fmt.Sprintf("disk %s has mine", made.ID[:20])
	says(ctx, t, tenant, "the guest has booted", "is up after", 1) // a busy guest can miss a hot-plug
	says(ctx, t, tenant, "before attaching a disk", "no disk.", 1)
	t.Ciao(ctx, tenant.ID, "detach", "volume", "root").Refuses(t, "detach the boot volume", 4, "boots from it")

	var now api.Volume
	t.Ciao(ctx, tenant.ID, "attach", "volume", "data", "vm", "--wait", "-o", "json").JSON(t, "attach to a running machine", &now)
	if now.State != cluster.VolumeAttached || now.Instance != vm.ID || now.Node != place || now.Content != cluster.ContentDisk {
		t.Errorf("the attached volume is %+v", now)
	}
	says(ctx, t, tenant, "the guest finds the disk", disk, 1)
	t.Ciao(ctx, tenant.ID, "attach", "volume", "data", "vm").Refuses(t, "attach twice", 4, "detach it first")
	t.Ciao(ctx, tenant.ID, "delete", "volume", "data").Refuses(t, "delete an attached volume", 4, "detach it first")
	t.Ciao(ctx, tenant.ID, "detach", "volume", "data", "--wait", "-o", "json").JSON(t, "detach from a running machine", &now)
	if now.State != cluster.VolumeAvailable || now.Instance != "" || now.Node != place {
		t.Errorf("the detached volume is %+v", now)
	}
	says(ctx, t, tenant, "the disk is gone", "no disk.", 2)
	t.Ciao(ctx, tenant.ID, "detach", "volume", "data").Refuses(t, "detach an unattached volume", 4, "no instance has it")

	t.Ciao(ctx, tenant.ID, "attach", "volume", "data", "vm", "--wait").Works(t, "attach again")
	says(ctx, t, tenant, "the guest finds the disk again, as it left it", disk, 2)
	tenant.Stop(ctx, vm)
	if now = tenant.VolumeIn(ctx, "data", cluster.VolumeAttached); now.Instance != vm.ID {
		t.Errorf("the volume of the stopped machine is %+v", now)
	}
	tenant.Delete(ctx, vm)
	tenant.VolumeIn(ctx, "root", cluster.VolumeAvailable)
	tenant.DeleteVolumes(ctx, "data", "root")
}

// says waits until the machine's console, of all its runs, has said something so many times.
func says(ctx context.Context, t *bat.T, tenant *bat.Tenant, what, words string, times int) {
	what = fmt.Sprintf("%s: its console says %q %d times", what, words, times)
	t.Poll(ctx, 2*bat.LaunchTime, what, func(context.Context) (bool, string) { // the guest has to boot
		said := t.Ciao(ctx, tenant.ID, "logs", "vm").Works(t, "logs").Out
		return strings.Count(said, words) >= times, said[max(0, len(said)-300):]
	})
}
