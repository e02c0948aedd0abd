package bat

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

// Image uploads an image of the tenant through the API.
func (n *Tenant) Image(ctx context.Context, request api.CreateImage, content []byte) api.Image {
	request.Bytes = int64(len(content))
	_, err := n.API.CreateImage(ctx, request)
	n.t.Need(err, "create image %s", request.Name)
	uploaded, err := n.API.UploadImage(ctx, request.Name, 0, bytes.NewReader(content))
	if cluster.CauseOf(err) == cluster.CauseArchitecture {
		n.t.Skipf("no node has the architecture of image %s", request.Name)
	}
	n.t.Need(err, "upload image %s", request.Name)
	return uploaded
}

// useStorage skips a test of Ceph unless a node reaches it.
func (t *T) useStorage(ctx context.Context, storage cluster.Storage) {
	if storage != cluster.StorageCeph {
		return
	}
	t.Storage = storage
	if !slices.ContainsFunc(t.Nodes(ctx, cluster.Compute), func(n api.Node) bool { return slices.Contains(n.Storages, storage) }) {
		t.Skipf("no node reaches Ceph")
	}
}

// Volume creates a volume of the tenant. It is in the test's storage, whatever the cluster's
// default is, unless the request names one or copies a volume.
func (n *Tenant) Volume(ctx context.Context, request api.CreateVolume) api.Volume {
	n.provide(ctx, request.Image)
	if request.Volume == "" {
		request.Storage = cmp.Or(request.Storage, n.t.Storage)
	}
	created, err := n.API.CreateVolume(ctx, request)
	n.t.Need(err, "create volume %s", request.Name)
	return created
}

// VolumeIn waits until a volume is in a state and returns it.
func (n *Tenant) VolumeIn(ctx context.Context, ref string, state cluster.VolumeState) (found api.Volume) {
	n.t.Poll(ctx, SettleTime, fmt.Sprintf("volume %s is %s", ref, state), func(ctx context.Context) (bool, string) {
		var err error
		found, err = n.API.Volume(ctx, ref)
		n.t.Need(err, "volume %s is %s", ref, state)
		if found.State == cluster.VolumeFailed && state != cluster.VolumeFailed {
			n.t.Fatalf("volume %s failed: %s", ref, found.Reason)
		}
		return found.State == state, string(found.State) + " " + found.Reason
	})
	return found
}

// DeleteVolumes deletes volumes and returns when their nodes have removed them.
func (n *Tenant) DeleteVolumes(ctx context.Context, refs ...string) {
	for _, ref := range refs {
		n.t.Need(n.API.Purging().DeleteVolume(ctx, ref), "delete volume %s", ref)
	}
	n.VolumesGone(ctx, refs...)
}

// VolumesGone waits until volumes that are being deleted are gone.
func (n *Tenant) VolumesGone(ctx context.Context, refs ...string) {
	ctx, cancel := context.WithTimeout(ctx, n.t.Cluster.Scale(GoneTime))
	defer cancel()
	for _, ref := range refs {
		n.t.Need(n.API.AwaitNoVolume(ctx, ref), "wait until volume %s is gone", ref)
	}
}

// removeImages deletes the operator's images whose names begin with prefix; those of tenants go
// with them.
func (c *Cluster) removeImages(ctx context.Context, prefix string) error {
	all, err := c.Operator.Images(ctx)
	for _, image := range all {
		if image.Tenant == "" && swept(image.Name, prefix) {
			err = errors.Join(err, c.Operator.DeleteImage(ctx, image.ID))
		}
	}
	return err
}
