package volume

import (
	"context"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

func subpath(ctx context.Context, t *bat.T) {
	tenant := t.Tenant(ctx)
	tenant.Volume(ctx, api.CreateVolume{Name: "data", SizeMiB: 4})
	once(ctx, t, tenant, "mkdir /data/part && touch /data/outer /data/part/inner", at("data"))
	recipe := t.Cluster.Sleeper("part")
	recipe.Volumes = []api.VolumeSpec{{Volume: "data", Target: target, Subpath: "part"}}
	owner := tenant.Launch(ctx, recipe, "owner")
	inside(ctx, t, tenant, `[ "$(ls -A /data)" = inner ] && touch /data/new`)
	tenant.Delete(ctx, owner)
	once(ctx, t, tenant, "[ -e /data/part/new ] && [ -e /data/outer ]", at("data"))
}

// HardLimit is a test for Ceph only, because the size of a local volume is a soft limit.
func HardLimit() bat.Test {
	return bat.Test{
		Name:        "HardLimit",
		Summary:     "The size of a volume is a hard limit, which can be raised while it is in use.",
		Description: "A container writes 15 MiB to a volume of 16 MiB, and then 64 MiB more. It tries again after the volume has grown.",
		Expected:    "The second write fails for lack of space, and later succeeds. The container keeps running, and keeps its data.",
		Run:         hardLimit,
	}
}

func hardLimit(ctx context.Context, t *bat.T) {
	const more = "dd if=/dev/zero of=/data/more bs=1M count=64 oflag=direct"
	tenant := t.Tenant(ctx)
	tenant.Volume(ctx, api.CreateVolume{Name: "data", SizeMiB: 16})
	recipe := t.Cluster.Sleeper("writer")
	recipe.Requirements.VCPUs, recipe.Volumes = bat.ProbeVCPUs, []api.VolumeSpec{{Volume: "data", Target: target}}
	owner := tenant.Launch(ctx, recipe, "owner")
	inside(ctx, t, tenant, "dd if=/dev/urandom of=/data/first bs=1M count=15 conv=fsync && md5sum /data/first >/data/sum")
	inside(ctx, t, tenant, more+" 2>&1 | grep -q 'No space left'")
	t.Ciao(ctx, tenant.ID, "update", "volume", "data", "--size", "80MiB").Works(t, "grow the volume")
	inside(ctx, t, tenant, more+" && md5sum -c /data/sum")
	if now := tenant.Get(ctx, owner.ID); now.State != cluster.Active || now.Generation != owner.Generation || now.Restarts != 0 {
		t.Errorf("the container was %+v, and is %+v", owner, now)
	}
}

// home returns the node that a volume belongs to after an instance on a node has used it.
func home(t *bat.T, node string) string {
	if t.Storage == cluster.StorageCeph {
		return ""
	}
	return node
}
