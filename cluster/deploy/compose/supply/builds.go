package supply

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/config/machine"
	"github.com/ciaocloud/ciao/cluster/deploy/compose"
	"github.com/ciaocloud/ciao/cluster/internal/imagearchive"
)

// builds returns one build for each upload.
func (s *Supply) builds() (distinct []compose.Build) {
	for _, b := range s.project.Builds {
		if n := slices.IndexFunc(distinct, func(d compose.Build) bool { return d.Image == b.Image }); n >= 0 {
			distinct[n].Always = distinct[n].Always || b.Always
		} else {
			distinct = append(distinct, b)
		}
	}
	return distinct
}

// prebuilt reports whether the upload is used without a build. One that was made with `ciao create
// image` is replaced only with --build.
func (s *Supply) prebuilt(b compose.Build) bool {
	old := s.images[b.Image]
	switch {
	case old.State != cluster.ImageActive, old.Project != "" && old.Project != s.name:
		return false
	case old.Project != "" && (s.renamed(b) || !s.suits(old, b.Image) || s.options.Pull && b.Pull == cluster.PullMissing && !b.Always):
		return false
	case s.options.NoBuild:
		return true
	}
	return !s.options.Build && (!b.Always || old.Project == "")
}

func (s *Supply) checkBuild(b compose.Build) error {
	if s.pin(b.Image) != "" || s.prebuilt(b) {
		return nil
	}
	if err := s.checkImageOwner(b.Image); err != nil || !s.options.NoBuild || s.takesNamed(b) {
		return err
	}
	return s.notBuilt(b)
}

func (s *Supply) notBuilt(b compose.Build) error {
	if machine.IsUpload(s.machine) {
		return fmt.Errorf("%w: service %s must be built, which needs your own machine; run %s there, or replace build with image",
			cluster.ErrInvalid, b.Service, s.upCommand())
	}
	return fmt.Errorf("%w: service %s has no image yet; omit --no-build, or %s", cluster.ErrNotFound, b.Service, uploadByHand(b))
}

// upCommand is the command that deploys the project from the user's own machine.
func (s *Supply) upCommand() string { return "`ciao compose -p " + s.name + " up`" }

func uploadByHand(b compose.Build) string {
	return "build it elsewhere, write it to a file with docker save, and upload that with `ciao create image " + b.Image + " FILE`"
}

func (s *Supply) prepareBuilds(ctx context.Context) error {
	for _, b := range s.builds() {
		retagged := s.retagged(ctx, b.Image, b.Tag) && s.takesNamed(b)
		if s.pin(b.Image) != "" {
			if err := s.restore(b.Place, b.Image); err != nil {
				return config.At(b.Place, err)
			}
		} else if s.prebuilt(b) && !retagged {
			s.keep(b.Image)
			if machine.IsUpload(s.machine) {
				s.say("note: %s keeps the image that was built for it; `ciao compose up --build` on your own machine builds a new one", b.Service)
			} else if s.wentBack(b.Image) {
				s.say("note: %s keeps the earlier image that it went back to; `ciao compose up --build` builds your current files", b.Service)
			}
		} else if err := s.prepareBuild(ctx, b, retagged); err != nil {
			return config.At(b.Place, fmt.Errorf("build service %s: %w", b.Service, err))
		}
	}
	return nil
}

func (s *Supply) prepareBuild(ctx context.Context, b compose.Build, retagged bool) error {
	if s.takesNamed(b) {
		if found, err := s.prepareNamed(ctx, b, retagged); found || err != nil {
			return err
		}
	}
	if s.options.NoBuild {
		return s.notBuilt(b)
	}
	if err := s.needDocker(ctx); err != nil {
		return cmp.Or(context.Cause(ctx), fmt.Errorf("that needs Docker on this machine, and %w", withRemedy(err, uploadByHand(b))))
	}
	if err := s.choosePlatform(ctx, b.Image, b.Image); err != nil {
		return err
	}
	c := s.newImage(b.Place, b.Image)
	if s.options.DryRun {
		s.addUnknown(c)
		return nil
	}
	s.say("building image %s for %s", b.Image, s.docker.platform)
	image, err := s.docker.build(ctx, b)
	if err != nil {
		return err
	}
	return s.offerBuild(ctx, c, b, image)
}

func (d *docker) build(ctx context.Context, b compose.Build) (localImage, error) {
	own := imagearchive.BuildRepository + ":" + b.Image // keeps the build cache from being pruned
	args := []string{"build", "--platform=" + d.platform, "--tag=" + own}
	if b.Tag != "" && d.mayTag(ctx, b.Tag, own) {
		args = append(args, "--tag="+b.Tag)
	}
	last, _ := d.inspect(ctx, own) // the first build has none
	builder := d.chooseBuilder(ctx)
	if builder.load {
		args = append(args, "--load")
	}
	var input io.Reader
	switch {
	case b.Inline != "":
		args, input = append(args, "--file=-"), strings.NewReader(b.Inline)
	case b.Dockerfile != "":
		args = append(args, "--file="+b.Dockerfile)
	}
	if b.Target != "" {
		args = append(args, "--target="+b.Target)
	}
	for _, name := range slices.Sorted(maps.Keys(b.Args)) {
		args = append(args, "--build-arg="+name+"="+b.Args[name])
	}
	if err := d.show(ctx, input, slices.Concat(args, b.Flags, []string{"--label=" + imagearchive.BuildLabel + "=" + b.Image, "--", b.Context})...); err != nil {
		if builder.lacksBuildx && ctx.Err() == nil {
			err = fmt.Errorf("%w; if the Dockerfile needs BuildKit, install the package docker-buildx (docker-buildx-plugin for Docker's own packages)", err)
		}
		return localImage{}, d.explainBuild(ctx, err)
	}
	d.removeUntagged(ctx, last.ID)
	return d.inspectVariant(ctx, own)
}

// removeUntagged removes the image of an earlier build if it has lost all its names. Docker refuses
// that while a container uses it.
func (d *docker) removeUntagged(ctx context.Context, id string) {
	if id == "" {
		return
	}
	if image, err := d.inspect(ctx, id); err == nil && len(image.RepoTags) == 0 {
		_, _ = d.query(ctx, "image", "rm", "--", id) // it only takes space
	}
}

// mayTag reports whether a service's image name is free, or names our last build of it. Another
// service's Dockerfile may start from that name, but an image of the user's must keep it.
func (d *docker) mayTag(ctx context.Context, tag, own string) bool {
	if strings.Contains(tag, "@") {
		return false
	}
	holder, err := d.inspect(ctx, tag)
	if err != nil {
		return missing(err)
	}
	last, err := d.inspect(ctx, own)
	return err == nil && last.ID == holder.ID
}

// missing recognizes the messages of Docker and Podman for an image that they do not have.
func missing(err error) bool {
	text := strings.ToLower(err.Error())
	return strings.Contains(text, "no such image") || strings.Contains(text, "image not known")
}
