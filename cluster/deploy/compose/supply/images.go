package supply

import (
	"context"
	"slices"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/deploy/compose"
)

// Build builds and uploads a project's images, and supplies nothing else. Services use them from
// the next up on.
func Build(ctx context.Context, c *client.Client, project *compose.Project, options Options) ([]Change, error) {
	options.Build = true
	s := imagesOf(c, project, options)
	err := s.sendImages(ctx, s.check, s.prepareBuilds)
	return s.Changes, err
}

// Pull pulls and uploads a project's images again, if the project sends its images. It edits the
// manifest as Prepare does. For the images that nodes pull instead, see [Supply.NodesPull].
func Pull(ctx context.Context, c *client.Client, project *compose.Project, options Options) (*Supply, error) {
	options.Pull = true
	s := imagesOf(c, project, options)
	return s, s.sendImages(ctx, s.preparePulls)
}

func imagesOf(c *client.Client, p *compose.Project, options Options) *Supply {
	return newSupply(c, &compose.Project{Identity: p.Identity, Files: p.Files, Builds: p.Builds, BuildEnv: p.BuildEnv, Platforms: p.Platforms}, options)
}

// sendImages runs some steps of Prepare, and sends their uploads. It collects only superseded
// uploads, because the steps that did not run may need the others.
func (s *Supply) sendImages(ctx context.Context, steps ...func(context.Context) error) error {
	defer s.Close()
	for _, step := range slices.Insert(steps, 0, s.listImages, s.preparePlatforms) {
		if err := step(ctx); err != nil {
			return err
		}
	}
	if err := s.makeWay(ctx, slices.DeleteFunc(s.obsolete(), func(image api.Image) bool { return !spent(image) })); err != nil {
		return err
	}
	return s.Send(ctx)
}
