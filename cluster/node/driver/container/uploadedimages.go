package container

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/image"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/imagearchive"
	"github.com/ciaocloud/ciao/cluster/node/driver"
)

// reference is the engine's name of the instance's image. An uploaded image is named by its digest,
// in a repository that no registry has.
func (s *imageStore) reference(instance driver.Instance) string {
	if instance.Image == nil {
		return instance.Spec.Image
	}
	return s.repository() + ":" + string(instance.Image.Format) + "-" + strings.TrimPrefix(instance.Image.Digest, "sha256:")
}

// repository of uploaded images in the engine. Nodes of a cluster that share an engine share the
// images.
func (s *imageStore) repository() string { return "ciao-uploaded/" + s.config.Cluster }

// load gives an uploaded image to the engine.
func (s *imageStore) load(uploaded driver.Image, reference string, tell func(string)) error {
	file, err := os.Open(uploaded.Path)
	if err != nil {
		return fmt.Errorf("open the content of the image: %w", err)
	}
	defer file.Close()
	tell("loading the image into the engine")
	ctx, cancel := context.WithTimeout(s.life, loadCall)
	defer cancel()
	archive, err := imagearchive.OpenUpload(ctx, file, uploaded.Format)
	if err != nil {
		return err
	}
	if archive == nil {
		return s.importTar(ctx, file, reference)
	}
	return s.loadArchive(ctx, archive, reference)
}

// importTar imports and labels an image. Nodes that share an engine may import the same content
// together, which makes several images. The last one gets the name; the label finds the others.
func (s *imageStore) importTar(ctx context.Context, file io.Reader, reference string) error {
	answer, err := s.engine().ImageImport(ctx, image.ImportSource{Source: file, SourceName: "-"}, reference, image.ImportOptions{
		Changes: []string{"LABEL " + LabelUploaded + "=" + reference},
	})
	if err == nil {
		defer answer.Close()
		err = readPull(answer, func(string) {})
	}
	return unusable(err)
}

// loadArchive loads an image under our own name, because the names in its archive could be those
// of other tenants' images.
func (s *imageStore) loadArchive(ctx context.Context, archive *imagearchive.Image, reference string) error {
	write := func(w io.Writer) error { return archive.WriteDocker(ctx, w, reference) }
	return imagearchive.Pipe(write, func(converted io.Reader) error {
		answer, err := s.engine().ImageLoad(ctx, converted)
		if err == nil {
			defer answer.Body.Close()
			err = readPull(answer.Body, func(string) {})
		}
		return unusable(err)
	})
}

// unusable tells an image that the engine cannot use from an engine that does not work.
func unusable(err error) error {
	var words refusal
	if errors.As(err, &words) && !full(string(words)) {
		return fmt.Errorf("%w: the engine cannot use the image: %w", cluster.ErrInvalid, err)
	}
	return classify("load the image into the engine", err)
}

// drop removes an uploaded image from the engine, unless a container uses it. The node still has
// its content in a file.
func (s *imageStore) drop(ctx context.Context, reference string) error {
	if !s.ownReference(reference) {
		return nil
	}
	if err := s.removeImage(ctx, reference); err != nil {
		return err
	}
	return s.dropUnnamed(ctx, LabelUploaded+"="+reference)
}

// ownReference says whether only this cluster uses this name.
func (s *imageStore) ownReference(reference string) bool {
	return strings.HasPrefix(reference, s.repository()+":")
}

// removeImage removes an image, unless it is in use or already gone.
func (s *imageStore) removeImage(ctx context.Context, which string) error {
	ctx, cancel := context.WithTimeout(ctx, slowCall)
	defer cancel()
	_, err := s.engine().ImageRemove(ctx, which, image.RemoveOptions{PruneChildren: true})
	if err == nil || cerrdefs.IsConflict(err) || cerrdefs.IsNotFound(err) {
		return nil
	}
	// The engine reports an internal error if another client removes the image at the same time.
	if _, lookup := s.inspectImage(ctx, which); cerrdefs.IsNotFound(lookup) {
		return nil
	}
	return classify("remove an image from the engine", err)
}

// dropUnnamed removes uploaded images whose name went to another import of the same content.
func (s *imageStore) dropUnnamed(ctx context.Context, label string) error {
	found, err := s.engine().ImageList(ctx, image.ListOptions{Filters: filters.NewArgs(filters.Arg("dangling", "true"), filters.Arg("label", label))})
	if err != nil {
		return classify("list the cluster's own images", err)
	}
	for _, one := range found {
		// A kept image inherits the label, and has no name while the engine makes it.
		name := one.Labels[LabelUploaded]
		if !s.ownReference(name) && !strings.HasPrefix(name, markRepository(s.config.Cluster)+":") || one.Labels[LabelInstance] != "" {
			continue
		}
		if err := s.removeImage(ctx, one.ID); err != nil {
			return err
		}
	}
	return nil
}

// dropAll removes all uploaded images of the cluster that no container uses.
func (s *imageStore) dropAll(ctx context.Context) error {
	found, err := s.engine().ImageList(ctx, image.ListOptions{
		Filters: filters.NewArgs(filters.Arg("reference", s.repository())),
	})
	if err != nil {
		return classify("list the cluster's own images", err)
	}
	for _, one := range found {
		for _, reference := range one.RepoTags {
			if err := s.removeImage(ctx, reference); err != nil {
				return err
			}
		}
	}
	return s.dropUnnamed(ctx, LabelUploaded)
}
