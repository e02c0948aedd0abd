package supply

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/deploy/compose"
)

// A service with both image and build gets the image of that name from the user's Docker, or else
// from its registry. As in Docker Compose, it is built only if neither has it.

// originKind returns the prefix of the origin of a build's upload. The prefix includes a hash of
// the image's name, if it has one.
func originKind(b compose.Build) string {
	if b.Tag == "" {
		return fromBuild
	}
	return fmt.Sprintf("%s%.4x:", fromBuild, sha256.Sum256([]byte(b.Tag)))
}

// renamed reports whether a service's upload was made for another image name.
func (s *Supply) renamed(b compose.Build) bool {
	origin := s.images[b.Image].Origin
	return strings.Count(origin, ":") > 1 && !strings.HasPrefix(origin, originKind(b))
}

// takesNamed reports whether an existing image with the service's image name is preferred to a
// build.
func (s *Supply) takesNamed(b compose.Build) bool {
	return b.Pull != "" && !b.Always && !s.options.Build
}

// prepareNamed supplies the image that a service names, and reports whether there is one.
func (s *Supply) prepareNamed(ctx context.Context, b compose.Build, retagged bool) (found bool, err error) {
	old := s.images[b.Image]
	current := old.State == cluster.ImageActive && old.Project == s.name && !s.renamed(b) && s.suits(old, b.Image)
	pulls := b.Pull != cluster.PullNever && !s.options.NoPull
	if !current {
		switch w, err := s.c.Workload(ctx, b.Image); {
		case err == nil && w.Image == b.Tag: // an earlier up has left it to the nodes
			s.leaveToNodes(b)
			return true, nil
		case err != nil && !errors.Is(err, cluster.ErrNotFound):
			return false, err
		}
	}
	switch err := s.needDocker(ctx); {
	case err == nil:
	case ctx.Err() != nil || !pulls:
		return false, context.Cause(ctx)
	case current:
		s.keep(b.Image)
		return true, nil
	default:
		s.say("note: the nodes will pull %s, because building it needs Docker, and %v; if no registry has it, %s", b.Tag, err, uploadByHand(b))
		s.leaveToNodes(b)
		return true, nil
	}
	if err := s.choosePlatform(ctx, b.Image, b.Image); err != nil {
		return false, err
	}
	local, err := s.docker.inspectVariant(ctx, b.Tag)
	if err != nil && !missing(err) {
		return false, err
	}
	taken, fits := err == nil, local.platform() == s.docker.platform
	c := s.newImage(b.Place, b.Image)
	if pulls && (!fits || s.options.Pull) {
		if s.options.DryRun {
			s.addUnknown(c)
			return true, nil
		}
		defer s.removePulled(ctx) // offer saves the image first
		s.say("pulling image %s for %s", b.Tag, s.docker.platform)
		pulled, err := s.docker.pull(ctx, b.Tag, taken && !fits)
		if err == nil && pulled.platform() == s.docker.platform {
			return true, s.offerBuild(ctx, c, b, pulled)
		}
	}
	switch {
	case ctx.Err() != nil:
		return false, context.Cause(ctx)
	case current && !(retagged && fits):
		s.keep(b.Image)
		return true, nil
	case fits && (!local.built() || s.options.NoBuild): // our build may be of another project's files
		return true, s.offerBuild(ctx, c, b, local)
	}
	return false, nil
}

// leaveToNodes points a build's workloads to the image in its registry.
func (s *Supply) leaveToNodes(b compose.Build) {
	for n := range s.project.Files.Workloads {
		if spec := &s.project.Files.Workloads[n].Spec; spec.Image == b.Image {
			spec.Image = b.Tag
		}
	}
}

// offerBuild is offer for the upload of a build.
func (s *Supply) offerBuild(ctx context.Context, c *content, b compose.Build, image localImage) error {
	if s.images[b.Image].Origin == fromBuild+image.fingerprint() { // its client recorded no name
		return s.offer(ctx, c, fromBuild, image)
	}
	return s.offer(ctx, c, originKind(b), image)
}
