package volume

import (
	"context"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

func shared(ctx context.Context, t *bat.T) {
	tenant := t.Tenant(ctx)
	tenant.Volume(ctx, api.CreateVolume{Name: "data", SizeMiB: 4})
	tenant.Workload(ctx, t.Cluster.Container("reader", "until [ -e /data/word ]; do sleep 0.1; done; [ -e /data/sh -o -L /data/sh ] && ! touch /data/new 2>/dev/null"))
	mount := api.InstanceVolume{Volume: "data", Target: target, ReadOnly: true, Shared: true}
	reader := tenant.Create(ctx, api.CreateInstances{Workload: "reader", Volumes: []api.InstanceVolume{mount}})
	tenant.Active(ctx, reader)

	writer := once(ctx, t, tenant, "touch /bin/word && [ -e /again/word ]",
		api.InstanceVolume{Volume: "data", Target: "/bin", Shared: true},
		api.InstanceVolume{Volume: "data", Target: "/again", ReadOnly: true, Shared: true})
	over := tenant.Await(ctx, reader, bat.LaunchTime, bat.In(cluster.Exited, cluster.Failed))[0]
	if over.ExitCode == nil || *over.ExitCode != 0 || over.Node != writer.Node {
		t.Errorf("the reader is %s on node %s (%s), and the writer ran on %s", over.State, over.Node, over.Reason, writer.Node)
	}
	if v := tenant.VolumeIn(ctx, "data", cluster.VolumeAttached); len(v.Mounts()) != 1 || v.Instance != over.ID {
		t.Errorf("without the writer, the volume has the mounts %+v", v.Mounts())
	}
}
