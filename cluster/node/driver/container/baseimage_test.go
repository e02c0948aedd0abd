package container_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	engine "github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/image"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/imagearchive"
	"github.com/ciaocloud/ciao/cluster/internal/imagearchive/archivetest"
	"github.com/ciaocloud/ciao/cluster/node/driver/container"
	"github.com/ciaocloud/ciao/internal/require"
)

// spellings are the references by which the engine finds an image.
func spellings(t *testing.T, n *node, name string) (all []string) {
	t.Helper()
	found, err := n.engine.ImageInspect(t.Context(), name)
	require.NoError(t, err)
	id := strings.TrimPrefix(found.ID, "sha256:")
	all = append(found.RepoDigests, found.ID, id, id[:12], "sha256:"+id[:12], id[:5])
	for _, tag := range found.RepoTags {
		all = append(all, tag, "docker.io/"+tag, "index.docker.io/"+tag)
	}
	return all
}

func TestPrivateImagesLookMissing(t *testing.T) {
	require.Docker(t)
	require.Root(t)
	blue, otherCluster := newNode(t, ""), newNode(t, "")
	layer := archivetest.Files{"secret": []byte(random(8))}.Tar(t)
	var owner string
	for format, data := range map[cluster.ImageFormat][]byte{
		cluster.FormatTar:           layer,
		cluster.FormatDockerArchive: archivetest.Docker(t, archivetest.Image{Layers: [][]byte{layer}}),
	} {
		instance := blue.instance(t, "")
		instance.Image = uploaded(t, format, data)
		require.NoError(t, blue.driver.Create(t.Context(), instance, nil))
		owner = container.Name(blue.config.Node, instance.ID)
	}
	private := blue.images(t)
	for _, name := range []string{"ciao-kept/" + blue.config.Cluster + ":kept", ""} {
		made, err := blue.engine.ContainerCommit(t.Context(), owner, engine.CommitOptions{Reference: name, Comment: name})
		require.NoError(t, err)
		t.Cleanup(func() { blue.engine.ImageRemove(context.Background(), made.ID, image.RemoveOptions{Force: true}) })
		private = append(private, made.ID)
	}
	// Builds of `ciao compose`: one whose own tag has moved on, and one without a label.
	for label, names := range map[string][]string{
		imagearchive.BuildLabel: {"ciao-test/web:" + random(4)},
		"other":                 {imagearchive.BuildRepository + ":" + random(4), "ciao-test/web:" + random(4)},
	} {
		made, err := blue.engine.ContainerCommit(t.Context(), owner, engine.CommitOptions{Changes: []string{"LABEL " + label + "=shop-web"}})
		require.NoError(t, err)
		t.Cleanup(func() { blue.engine.ImageRemove(context.Background(), made.ID, image.RemoveOptions{Force: true}) })
		for _, name := range names {
			require.NoError(t, blue.engine.ImageTag(t.Context(), made.ID, name))
		}
		private = append(private, made.ID)
	}
	for _, n := range []*node{blue, otherCluster} {
		green := n.instance(t, untilStopped)
		green.Tenant, green.Spec.Pull = "tenant-2", cluster.PullNever
		create := func(name string) error {
			green.Spec.Image = name
			defer func() { require.NoError(t, n.driver.Delete(t.Context(), green.ID)) }()
			return n.driver.Create(t.Context(), green, nil)
		}
		missing := create("ciao-test/missing:1").Error()
		for _, one := range private {
			for _, name := range spellings(t, n, one) {
				if err := create(name); !errors.Is(err, cluster.ErrNotFound) || err.Error() != strings.Replace(missing, "ciao-test/missing:1", name, 1) {
					t.Errorf("image %s: %v, want the error of a missing image", name, err)
				}
			}
		}
		if n == blue {
			for _, name := range spellings(t, n, busybox) {
				if err := create(name); err != nil {
					t.Errorf("the operator's image: %v", err)
				}
			}
		}
	}
}
