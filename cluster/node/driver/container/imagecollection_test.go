package container_test

import (
	"io"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/image"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/internal/registrytest"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestOnlyUnusedPulledImagesAreCollected(t *testing.T) {
	require.Slow(t)
	require.Docker(t)
	n, ctx := newNode(t, newPrivateEngine(t).host), t.Context()
	n.config.PulledFile = t.TempDir() + "/pulled.json"
	n.driver = n.open(t)
	ids := map[string]string{} // by case
	pull := func(name, reference, password string) driver.Instance {
		instance := newPuller(t, n, "blue", password).instance
		instance.Spec.Image = reference
		require.NoError(t, n.driver.Pull(ctx, instance))
		identities, err := n.driver.IdentifyImage(ctx, instance)
		require.NoError(t, err)
		ids[name] = identities[len(identities)-1]
		return instance
	}
	public := func() string { return strings.TrimPrefix(newRegistry(t).server.URL, "http://") + "/app:1" }
	removed := func() string {
		return strings.Join(slices.DeleteFunc(slices.Sorted(maps.Keys(ids)), func(name string) bool {
			_, err := n.engine.ImageInspect(ctx, ids[name])
			return err == nil
		}), ", ")
	}

	pull("oldest", public(), "")
	twice := pull("two names", public(), "").Spec.Image
	pull("two names", strings.Replace(twice, "/app", "/other", 1), "")
	private, _ := pushUnique(t, registrytest.Start(t), "shop/app")
	pull("private", private[0], registrytest.Password)
	moved := pull("superseded", public(), "").Spec.Image
	require.NoError(t, n.engine.ImageTag(ctx, busybox, moved))

	needed := pull("needed", public(), "")
	require.NoError(t, n.engine.ImageTag(ctx, pull("tagged", public(), "").Spec.Image, "mine:1"))
	_, err := n.engine.ContainerCreate(ctx, &container.Config{Image: pull("in a container", public(), "").Spec.Image}, nil, nil, nil, "")
	require.NoError(t, err)
	never := pull("pull: never", public(), "")
	never.Spec.Pull = cluster.PullNever
	require.NoError(t, n.driver.Pull(ctx, never))
	operators := public()
	stream, err := n.engine.ImagePull(ctx, operators, image.PullOptions{})
	require.NoError(t, err)
	io.Copy(io.Discard, stream)
	stream.Close()
	again := pull("the operator's", operators, "")
	again.Spec.Pull = cluster.PullAlways
	require.NoError(t, n.driver.Pull(ctx, again))
	recent := pull("recent", public(), "")

	restarted := n.open(t)
	restarted.AgeImages()
	require.NoError(t, restarted.Pull(ctx, recent))
	want := func(want string, short func() bool) {
		t.Helper()
		if err := restarted.CollectImages(ctx, []driver.Instance{needed}, short); err != nil || removed() != want {
			t.Fatalf("removed %q, %v; want %q", removed(), err, want)
		}
	}
	want("oldest", func() bool { return removed() == "" })
	want("oldest, private, superseded, two names", func() bool { return true })
	_, err = n.engine.ImageInspect(ctx, moved)
	require.NoError(t, err)
}
