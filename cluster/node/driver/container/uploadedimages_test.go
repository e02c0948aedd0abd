package container_test

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	cerrdefs "github.com/containerd/errdefs"
	engine "github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/image"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/imagearchive/archivetest"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/container"
	"github.com/ciaocloud/ciao/internal/require"
)

// uploaded is an image on the node with the given content.
func uploaded(t *testing.T, format cluster.ImageFormat, data []byte) *driver.Image {
	t.Helper()
	name := filepath.Join(t.TempDir(), "content")
	require.NoError(t, os.WriteFile(name, data, 0o400))
	return &driver.Image{Path: name, ImageContent: cluster.ImageContent{Name: "mine", Format: format, Digest: "sha256:" + strings.Repeat("ab", 32)}}
}

// saved is what docker save writes of an image with that file system and name, which the engine
// does not have any more.
func saved(t *testing.T, n *node, files []byte, name string) []byte {
	t.Helper()
	answer, err := n.engine.ImageImport(t.Context(), image.ImportSource{Source: bytes.NewReader(files), SourceName: "-"}, name, image.ImportOptions{})
	require.NoError(t, err)
	io.Copy(io.Discard, answer)
	answer.Close()
	archive, err := n.engine.ImageSave(t.Context(), []string{name})
	require.NoError(t, err)
	defer archive.Close()
	data, err := io.ReadAll(archive)
	require.NoError(t, err)
	if _, err := n.engine.ImageRemove(t.Context(), name, image.RemoveOptions{}); err != nil {
		t.Fatal(err)
	}
	return data
}

// exported is busybox's file system.
func exported(t *testing.T, n *node) []byte {
	t.Helper()
	instance := n.instance(t, untilStopped)
	n.run(t, instance)
	archive, err := n.engine.ContainerExport(t.Context(), container.Name(n.config.Node, instance.ID))
	require.NoError(t, err)
	defer archive.Close()
	data, err := io.ReadAll(archive)
	require.NoError(t, err)
	return data
}

// images of a repository in the engine.
func (n *node) images(t *testing.T) (references []string) {
	t.Helper()
	all, err := n.engine.ImageList(t.Context(), image.ListOptions{})
	require.NoError(t, err)
	for _, one := range all {
		for _, reference := range one.RepoTags {
			if strings.HasPrefix(reference, "ciao-uploaded/"+n.config.Cluster+":") {
				references = append(references, reference)
			}
		}
	}
	return references
}

func TestUploadedImagesRun(t *testing.T) {
	require.Docker(t)
	require.Root(t)
	n := newNode(t, "")
	files := exported(t, n)
	for format, data := range map[cluster.ImageFormat][]byte{
		cluster.FormatTar:           files,
		cluster.FormatDockerArchive: saved(t, n, files, "ciao-test/victim:1"),
		cluster.FormatOCIArchive: archivetest.OCI(t,
			archivetest.Image{Architecture: "s390x", Layers: [][]byte{archivetest.Files{}.Tar(t)}},
			archivetest.Image{Compression: "zstd", Layers: [][]byte{files}}),
	} {
		t.Run(string(format), func(t *testing.T) {
			instance := n.instance(t, untilStopped)
			instance.Spec.Image, instance.Spec.Pull = "mine", cluster.PullNever
			instance.Image = uploaded(t, format, data)
			n.run(t, instance)
			status, err := n.driver.Status(t.Context(), instance.ID)
			if err != nil || status.Condition != driver.Running {
				t.Errorf("%+v, %v, want it running", status, err)
			}
			if _, err := n.engine.ImageInspect(t.Context(), "ciao-test/victim:1"); !cerrdefs.IsNotFound(err) {
				t.Errorf("the archive's own name was taken over into the engine: %v", err)
			}
			second := n.instance(t, untilStopped)
			second.Image = instance.Image
			require.NoError(t, n.driver.Create(t.Context(), second, nil))
			require.NoError(t, n.driver.Delete(t.Context(), instance.ID))
			if left := n.images(t); len(left) != 1 {
				t.Errorf("with a container left, the engine has %v", left)
			}
			require.NoError(t, n.driver.Delete(t.Context(), second.ID))
			if left := n.images(t); len(left) != 0 {
				t.Errorf("without containers, the engine has %v", left)
			}
		})
	}
}

// TestUploadedImageImportedTwice: two nodes that share the engine import one content, of which the
// engine makes two images with one name. Neither is left when the containers are gone.
func TestUploadedImageImportedTwice(t *testing.T) {
	require.Docker(t)
	require.Root(t)
	n := newNode(t, "")
	label := filters.NewArgs(filters.Arg("label", container.LabelUploaded))
	before, err := n.engine.ImageList(t.Context(), image.ListOptions{Filters: label})
	require.NoError(t, err)
	content := uploaded(t, cluster.FormatTar, exported(t, n))
	var instances []driver.Instance
	for range 2 {
		instance := n.instance(t, untilStopped)
		instance.Spec.Image, instance.Image = "mine", content
		n.run(t, instance)
		instances = append(instances, instance)
		for _, reference := range n.images(t) { // the other node has not seen it yet
			if len(instances) == 1 {
				n.untag(t, reference)
			}
		}
	}
	for _, instance := range instances {
		require.NoError(t, n.driver.Delete(t.Context(), instance.ID))
	}
	left, err := n.engine.ImageList(t.Context(), image.ListOptions{Filters: label})
	if err != nil || len(left) != len(before) {
		t.Errorf("%d images are left, %v", len(left)-len(before), err)
	}
}

// The engine names a committed image only after it has made it. In between the image looks like an
// uploaded one that lost its name, because it inherits the label.
func TestDeleteSparesAnotherInstancesUnnamedKeptImage(t *testing.T) {
	require.Docker(t)
	require.Root(t)
	n := newNode(t, "")
	content := uploaded(t, cluster.FormatTar, exported(t, n))
	saving, deleted := n.instance(t, untilStopped), n.instance(t, untilStopped)
	for _, instance := range []driver.Instance{saving, deleted} {
		instance.Spec.Image, instance.Image = "mine", content
		require.NoError(t, n.driver.Create(t.Context(), instance, nil))
	}
	label := filters.NewArgs(filters.Arg("label", container.LabelInstance+"="+saving.ID))
	found, err := n.engine.ContainerList(t.Context(), engine.ListOptions{All: true, Filters: label})
	if err != nil || len(found) != 1 {
		t.Fatal(found, err)
	}
	kept, err := n.engine.ContainerCommit(t.Context(), found[0].ID, engine.CommitOptions{})
	require.NoError(t, err)
	require.NoError(t, n.driver.Delete(t.Context(), deleted.ID))
	if _, err := n.engine.ImageRemove(t.Context(), kept.ID, image.RemoveOptions{}); err != nil {
		t.Errorf("the saved files of the other instance are gone: %v", err)
	}
}

// untag has another import take an image's name.
func (n *node) untag(t *testing.T, reference string) {
	t.Helper()
	var empty bytes.Buffer
	require.NoError(t, tar.NewWriter(&empty).Close())
	answer, err := n.engine.ImageImport(t.Context(), image.ImportSource{Source: &empty, SourceName: "-"}, reference, image.ImportOptions{})
	require.NoError(t, err)
	io.Copy(io.Discard, answer)
	answer.Close()
	if _, err := n.engine.ImageRemove(t.Context(), reference, image.RemoveOptions{}); err != nil {
		t.Fatal(err)
	}
}

func TestUploadedImagesThatCannotBeUsed(t *testing.T) {
	require.Docker(t)
	require.Root(t)
	n := newNode(t, "")
	theirs, err := n.engine.ImageInspect(t.Context(), busybox)
	require.NoError(t, err)
	for name, test := range map[string]struct {
		archive []byte
		says    string
	}{
		"no manifest": {archivetest.Files{"manifest.json": []byte("{}")}.Tar(t), "neither an OCI archive"},
		"the digest of a layer that the engine has": {
			archivetest.Docker(t, archivetest.Image{Layers: [][]byte{archivetest.Files{}.Tar(t)}, DiffIDs: theirs.RootFS.Layers}),
			"does not have the digest",
		},
	} {
		t.Run(name, func(t *testing.T) {
			instance := n.instance(t, untilStopped)
			instance.Image = uploaded(t, cluster.FormatDockerArchive, test.archive)
			err := n.driver.Create(t.Context(), instance, nil)
			if !errors.Is(err, cluster.ErrInvalid) || !strings.Contains(err.Error(), test.says) {
				t.Errorf("%v, want it refused, saying %q", err, test.says)
			}
			if left := n.images(t); len(left) != 0 {
				t.Errorf("it left %v", left)
			}
		})
	}
}
