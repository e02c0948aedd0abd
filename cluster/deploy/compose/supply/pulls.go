package supply

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config/machine"
	"github.com/ciaocloud/ciao/cluster/deploy/compose"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

var notInName = lazyregexp.New(`[^a-z0-9]+`)

// sentName is the name of the upload that stands for a registry's image in a project.
func sentName(project, reference string) string {
	words := notInName.ReplaceAllString(strings.ToLower(path.Base(reference)), "-")
	return fmt.Sprintf("%s-%.4x", shorten(project+"-"+words, 54), sha256.Sum256([]byte(project+"/"+reference)))
}

// preparePulls replaces references to registries with uploads. A project that has such uploads
// keeps using them without --send-images, and sends the images that were added to it.
func (s *Supply) preparePulls(ctx context.Context) error {
	sends := s.options.SendImages
	for _, image := range s.images {
		sends = sends || image.Project == s.name && strings.HasPrefix(image.Origin, fromPull)
	}
	files, names := s.project.Files, map[string]string{}
	for n := range files.Workloads {
		spec := &files.Workloads[n].Spec
		if spec.Kind != cluster.KindContainer || s.uploaded(spec.Image) || !sends && s.pin(sentName(s.name, spec.Image)) == "" {
			continue
		}
		if names[spec.Image] == "" {
			name, err := s.preparePull(ctx, spec.Image)
			if err != nil {
				return files.InWorkload(n, "image", fmt.Errorf("send image %s: %w", spec.Image, err))
			}
			names[spec.Image] = name
		}
		spec.Image = names[spec.Image]
	}
	return nil
}

// uploaded reports whether a workload's image is, or will be, in the cluster already.
func (s *Supply) uploaded(name string) bool {
	_, own := s.images[name]
	return own || s.public[name] || slices.ContainsFunc(s.project.Builds, func(b compose.Build) bool { return b.Image == name })
}

// NodesPull reports whether nodes pull a workload's image from a registry.
func (s *Supply) NodesPull(image string) bool { return !s.uploaded(image) && !s.wanted[image] }

// preparePull returns what workloads name in place of the reference.
func (s *Supply) preparePull(ctx context.Context, reference string) (string, error) {
	name := sentName(s.name, reference)
	if err := s.checkImageOwner(name); err != nil {
		return "", err
	}
	if s.pin(name) != "" {
		return name, s.restore("", name)
	}
	renews := s.retagged(ctx, name, reference) || s.options.SendImages || s.options.Pull
	if old := s.images[name]; old.State == cluster.ImageActive && s.suits(old, reference) && !renews {
		s.keep(name)
		return name, nil
	}
	switch err := s.needDocker(ctx); {
	case ctx.Err() != nil:
		return "", context.Cause(ctx)
	case s.options.Rollback != nil: // that version has left it to the nodes
		return reference, nil
	case machine.IsUpload(s.machine):
		return "", fmt.Errorf("%w: this project's images are sent from your own machine; run %s there", cluster.ErrInvalid, s.upCommand())
	case err != nil && s.options.SendImages:
		return "", fmt.Errorf("--send-images needs Docker on this machine, and %w", withRemedy(err, "upload the image with `ciao create image` and use its name"))
	case err != nil:
		s.say("note: the nodes will pull %s, because sending it needs Docker, and %v", reference, err)
		return reference, nil
	}
	if err := s.choosePlatform(ctx, name, reference); err != nil {
		return "", err
	}
	c := s.newImage("", name)
	image, err := s.docker.inspectVariant(ctx, reference)
	if err != nil && !missing(err) {
		return "", err
	}
	if other := image.platform() != s.docker.platform; other || s.options.Pull {
		if s.options.DryRun {
			s.addUnknown(c)
			return name, nil
		}
		defer s.removePulled(ctx) // offer saves the image first
		s.say("pulling image %s for %s", reference, s.docker.platform)
		if image, err = s.docker.pull(ctx, reference, err == nil && other); err != nil {
			return "", err
		}
	}
	return name, s.offer(ctx, c, fromPull, image)
}

// pull fetches the cluster's variant of an image. If the user has another variant, it pulls by
// digest, because a pull by tag would move the tag.
func (d *docker) pull(ctx context.Context, reference string, taken bool) (_ localImage, err error) {
	if taken {
		if reference, err = d.variant(ctx, reference); err != nil {
			return localImage{}, err
		}
	}
	if _, err := d.inspect(ctx, reference); err != nil && missing(err) {
		d.pulled = append(d.pulled, reference)
	}
	if err := d.show(ctx, nil, "pull", "--platform="+d.platform, "--", reference); err != nil {
		return localImage{}, err
	}
	image, err := d.inspectVariant(ctx, reference)
	if err == nil && !taken && image.Architecture == "" { // it describes only a single variant
		return d.pull(ctx, reference, true)
	}
	return image, err
}

// removePulled removes the names that pulls have added to the user's engine. If that is a node's
// engine, every tenant could run an image by such a name.
func (s *Supply) removePulled(ctx context.Context) {
	for _, reference := range slices.Backward(s.docker.pulled) {
		if _, err := s.docker.query(context.WithoutCancel(ctx), "image", "rm", "--", reference); err != nil && !missing(err) {
			s.say("warning: image %s stays in your Docker (%v); remove it with `docker image rm`", reference, err)
		}
	}
	s.docker.pulled = nil
}

// variant returns REPOSITORY@DIGEST of the cluster's variant of an image.
func (d *docker) variant(ctx context.Context, reference string) (string, error) {
	out, err := d.query(ctx, "manifest", "inspect", "--verbose", "--", reference)
	if out = bytes.TrimSpace(out); bytes.HasPrefix(out, []byte("{")) { // it has only one
		out = slices.Concat([]byte("["), out, []byte("]"))
	}
	var manifests []struct {
		Descriptor struct {
			Digest   string
			Platform struct{ OS, Architecture string }
		}
	}
	if err = cmp.Or(err, json.Unmarshal(out, &manifests)); err != nil {
		return "", fmt.Errorf("the local image is not for %s, and its registry could not be asked for one (%w); build or pull it for that platform", d.platform, err)
	}
	repository, _, _ := strings.Cut(reference, "@")
	if colon := strings.LastIndexByte(repository, ':'); colon > strings.LastIndexByte(repository, '/') {
		repository = repository[:colon]
	}
	for _, m := range manifests {
		if p := m.Descriptor.Platform; p.OS+"/"+p.Architecture == d.platform {
			return repository + "@" + m.Descriptor.Digest, nil
		}
	}
	return "", fmt.Errorf("%w: it does not exist for %s, which the cluster runs; use another image, or select other nodes with platform", cluster.ErrInvalid, d.platform)
}
