package container

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/distribution/reference"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/image"

	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/internal/sorting"
)

var _ driver.ImageCollector = (*Driver)(nil)

// imageGrace protects an image that was pulled ahead of its instance, as in an update or a move.
const imageGrace = 2 * time.Minute

// recordPull calls pull, and lists its image as pulled unless the engine had it before.
func (s *imageStore) recordPull(ctx context.Context, name string, pull func() error) error {
	before, err := s.listImages(ctx)
	if err != nil {
		return err
	}
	if err := pull(); err != nil {
		return err
	}
	named, invalid := reference.ParseDockerRef(name)
	if found, err := s.inspectImage(ctx, name); err == nil && invalid == nil { // else the caller notices it
		had := slices.ContainsFunc(before, func(one image.Summary) bool { return one.ID == found.ID })
		s.pulled.add(found.ID, reference.FamiliarString(named), !had)
	}
	return nil
}

// listImages lists all of the engine's images, and forgets the pulled ones that are gone.
func (s *imageStore) listImages(ctx context.Context) ([]image.Summary, error) {
	ctx, cancel := context.WithTimeout(ctx, slowCall)
	defer cancel()
	gone := s.pulled.all()
	all, err := s.engine().ImageList(ctx, image.ListOptions{All: true})
	if err != nil {
		return nil, classify("list the engine's images", err)
	}
	for _, one := range all {
		delete(gone, one.ID)
	}
	s.pulled.forget(slices.Collect(maps.Keys(gone))...)
	return all, nil
}

// CollectImages implements driver.ImageCollector. A Create that loses its image pulls it again.
func (d *Driver) CollectImages(ctx context.Context, needed []driver.Instance, short func() bool) error {
	if len(d.images.pulled.all()) == 0 || !short() {
		return nil
	}
	if err := d.ready(ctx); err != nil {
		return err
	}
	unused, err := d.images.unused(ctx, needed)
	for _, id := range unused {
		if ctx.Err() != nil || !short() {
			break
		}
		err = errors.Join(err, d.images.collect(ctx, id))
	}
	return err
}

// unused returns the ids of the pulled images on which no container, image or needed instance
// depends, least recently used first.
func (s *imageStore) unused(ctx context.Context, needed []driver.Instance) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, slowCall)
	defer cancel()
	images, err := s.listImages(ctx)
	if err != nil {
		return nil, err
	}
	containers, err := s.engine().ContainerList(ctx, container.ListOptions{All: true})
	if err != nil {
		return nil, classify("list the engine's containers", err)
	}
	unused := s.pulled.all()
	for _, one := range images {
		delete(unused, one.ParentID)
	}
	for _, one := range containers {
		delete(unused, one.ImageID)
	}
	asked := map[string]bool{}
	for _, instance := range needed {
		// Look each tenant and reference up once. The grant's name is the key, even if no such
		// grant exists.
		if grant := s.grant(instance); grant != "" && !asked[grant] && len(unused) > 0 {
			_, found, _, err := s.usableImage(ctx, instance)
			if err != nil {
				return nil, err
			}
			asked[grant] = true
			delete(unused, found.ID)
		}
	}
	ids := slices.Collect(maps.Keys(unused))
	sorting.Sort(ids, func(a, b string) int { return unused[a].Used.Compare(unused[b].Used) })
	return ids, nil
}

// collect removes a pulled image, unless it was used recently or somebody else has tagged it. The
// removal is not forced, so the engine refuses it if a new container has started to use the image.
func (s *imageStore) collect(ctx context.Context, id string) error {
	pulled, listed := s.pulled.get(id)
	if !listed || time.Since(pulled.Used).Abs() < imageGrace {
		return nil
	}
	found, exists, err := s.findImage(ctx, id)
	foreign := func(tag string) bool {
		return !slices.Contains(pulled.Names, tag) && !strings.HasPrefix(tag, s.grantRepository()+":")
	}
	if !exists || slices.ContainsFunc(found.RepoTags, foreign) {
		return err
	}
	for _, name := range append(foreignNames(nil, found.RepoDigests), found.RepoTags...) {
		if err := s.removeImage(ctx, name); err != nil {
			return err
		}
	}
	if err := s.removeImage(ctx, id); err != nil { // its tag may have moved to a newer image
		return err
	}
	if _, err := s.inspectImage(ctx, id); cerrdefs.IsNotFound(err) {
		s.pulled.forget(id)
		s.log.Info("removed an unused image, because disk space is short", "image", strings.Join(pulled.Names, " "))
	}
	return nil
}
