package apiserver_test

import (
	"errors"
	"slices"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/internal/require"
)

// usedVolume creates a detached volume that an instance has run with.
func usedVolume(t *testing.T, c *client.Client, name string) api.Volume {
	t.Helper()
	ctx := t.Context()
	v := createVolume(t, c, api.CreateVolume{Name: name, SizeMiB: 8, Project: "shop"})
	if _, err := c.CreateWorkload(ctx, api.CreateWorkload{Name: "writer", Kind: cluster.KindContainer, Image: "busybox"}); !errors.Is(err, cluster.ErrExists) {
		require.NoError(t, err)
	}
	made := sure(c.CreateInstances(ctx, api.CreateInstances{Workload: "writer", Volumes: []api.InstanceVolume{{Volume: name, Target: "/data"}}}))(t)
	sure(c.Wait(ctx, made, client.Active, nil))(t)
	sure(c.DeleteInstance(ctx, made[0].ID))(t)
	sure(c.Wait(ctx, made, client.Deleted, nil))(t)
	return v
}

func TestUndeleteVolume(t *testing.T) {
	a, ctx := apiservertest.NewCluster(t), t.Context()
	var undos []api.Undo
	blue := a.Client(a.Tenant(apiservertest.Blue)).OnUndo(func(u api.Undo) { undos = append(undos, u) })
	first := usedVolume(t, blue, "data")
	require.NoError(t, blue.DeleteVolume(ctx, "data"))
	back := sure(blue.UndeleteAndWait(ctx, "volume", "data", api.Undelete{}))(t) // it waits for the deletion
	if v := sure(blue.Volume(ctx, "data"))(t); v.ID != first.ID || back.ID != v.ID || v.Project != "shop" || len(sure(blue.Deletions(ctx))(t)) > 0 {
		t.Fatalf("got %+v", v)
	}

	require.NoError(t, blue.DeleteVolume(ctx, "data"))
	second := usedVolume(t, blue, "data")
	if _, err := blue.Undelete(ctx, "volume", "data", api.Undelete{}); !errors.Is(err, cluster.ErrExists) {
		t.Fatalf("with its name taken: %v", err)
	}
	back = sure(blue.UndeleteAndWait(ctx, "volume", "data", api.Undelete{Replace: true}))(t)
	if kept := sure(blue.Deletions(ctx))(t); back.ID != first.ID || len(kept) != 1 || kept[0].Original != second.ID {
		t.Fatalf("%+v has come back, and %+v is kept", back, kept)
	}

	require.NoError(t, errors.Join(blue.PurgeDeletion(ctx, "data"), blue.Purging().DeleteVolume(ctx, "data"), blue.AwaitNoVolume(ctx, "data")))
	if _, err := blue.Undelete(ctx, "volume", "data", api.Undelete{}); !errors.Is(err, cluster.ErrNotFound) {
		t.Errorf("after a purge: %v", err)
	}
	if want := (api.Undo{Type: "volume", Name: "data", How: api.UndoPlain}); !slices.Equal(undos, []api.Undo{want, want}) {
		t.Errorf("told %v", undos)
	}
}

func TestDeletionsStayWithTheirTenant(t *testing.T) {
	a, ctx := apiservertest.NewCluster(t), t.Context()
	blue, green := a.Client(a.Tenant(apiservertest.Blue)), a.Client(a.Tenant(apiservertest.Green))
	v := usedVolume(t, blue, "data")
	require.NoError(t, errors.Join(blue.DeleteVolume(ctx, "data"), blue.AwaitNoVolume(ctx, "data")))
	d := sure(blue.Deletion(ctx, "data"))(t)
	for _, ref := range []string{d.ID, v.ID, "data"} {
		_, undelete := green.Undelete(ctx, "volume", ref, api.Undelete{As: "mine"})
		_, show := green.Deletion(ctx, ref)
		for _, err := range []error{undelete, show, green.PurgeDeletion(ctx, ref)} {
			if !errors.Is(err, cluster.ErrNotFound) {
				t.Errorf("%s: got %v", ref, err)
			}
		}
	}
	if _, err := a.As(cluster.RoleViewer, apiservertest.Blue).Undelete(ctx, "volume", "data", api.Undelete{}); !errors.Is(err, cluster.ErrPermission) {
		t.Errorf("a viewer: %v", err)
	}
	if seen := sure(green.Deletions(ctx))(t); len(seen) > 0 {
		t.Errorf("green sees %+v", seen)
	}
	var told api.Undo
	operator := a.Client(a.Operator()).OnUndo(func(u api.Undo) { told = u })
	require.NoError(t, operator.DeleteTenant(ctx, apiservertest.Blue))
	if left := sure(operator.Deletions(ctx))(t); len(left) > 0 || told != (api.Undo{Type: "tenant", Name: "1", How: api.UndoPurged}) {
		t.Errorf("left: %+v; told: %v", left, told)
	}
}
