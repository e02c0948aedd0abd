package container

import (
	"context"
	"fmt"
	"slices"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/distribution/reference"
	"github.com/docker/docker/api/types/image"

	"github.com/ciaocloud/ciao/cluster"
)

// errPrivate means that an image must be pulled for one tenant only.
var errPrivate = fmt.Errorf("%w: the engine has the image as a private one", cluster.ErrUnavailable)

// pullShared pulls an image anonymously, for all tenants. The engine downloads nothing that it has,
// so a pull proves nothing about an image that was there before. If that was private, pullShared
// takes the new names away again, and returns errPrivate.
func (s *imageStore) pullShared(named reference.Named, tell func(string)) error {
	ctx, name := s.life, named.String()
	private, err := s.privateImages(ctx)
	if err != nil {
		return err
	}
	before, existed, err := s.findImage(ctx, name)
	if err != nil {
		return err
	}
	if err := s.pullNow(name, "", tell); err != nil {
		return err
	}
	pulled, _, err := s.findImage(ctx, name)
	if tenantsBuild(pulled) { // it was pushed to the registry; its names may be its builder's, and expose nothing
		return errPrivate
	}
	if err != nil || !private[pulled.ID] {
		return err
	}
	for _, added := range foreignNames(pulled.RepoTags, pulled.RepoDigests) {
		if other, _ := reference.ParseNormalizedNamed(added); other.Name() == named.Name() {
			if err := s.removeImage(ctx, added); err != nil {
				return err
			}
		}
	}
	if existed && isTag(name) && before.ID != pulled.ID { // others may depend on the tag
		if err := s.tag(ctx, before.ID, name); err != nil && !cerrdefs.IsNotFound(err) {
			return classify("restore the image's tag", err)
		}
	}
	return errPrivate
}

// privateImages returns the ids of the uploaded, kept and granted images that are not shared.
func (s *imageStore) privateImages(ctx context.Context) (map[string]bool, error) {
	ctx, cancel := context.WithTimeout(ctx, slowCall)
	defer cancel()
	all, err := s.engine().ImageList(ctx, image.ListOptions{})
	if err != nil {
		return nil, classify("list the engine's images", err)
	}
	private := map[string]bool{}
	for _, one := range all {
		if !slices.ContainsFunc(one.RepoTags, reserved) {
			continue
		}
		shared, err := s.shared(ctx, image.InspectResponse{RepoTags: one.RepoTags, RepoDigests: one.RepoDigests})
		if err != nil {
			return nil, err
		}
		private[one.ID] = !shared
	}
	return private, nil
}
