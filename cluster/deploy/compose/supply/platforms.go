package supply

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

const linux = "linux/"

// askArchitectures asks the controller for the nodes' architectures, once.
func (s *Supply) askArchitectures(ctx context.Context) error {
	if s.architectures != nil {
		return nil
	}
	switch plan, err := s.c.Plan(ctx, api.PlanRequest{}); {
	case err != nil:
		return err
	case plan.Platform == "":
		return errors.New("the controller is too old for Compose projects; upgrade the cluster")
	case len(plan.Architectures) == 0: // it is older, or has no nodes yet
		s.architectures = []cluster.Architecture{cluster.Architecture(strings.TrimPrefix(plan.Platform, linux))}
	default:
		s.architectures = plan.Architectures
	}
	return nil
}

func (s *Supply) mixed() bool { return len(s.architectures) > 1 }

// preparePlatforms turns the services' platforms into requirements, if the nodes differ.
func (s *Supply) preparePlatforms(ctx context.Context) error {
	for _, p := range s.project.Platforms {
		if err := s.askArchitectures(ctx); err != nil {
			return err
		}
		if !slices.Contains(s.architectures, p.Architecture) {
			s.say("note: the platform of %s is ignored, because no node is %s; it gets an image for %s", p.Service, p.Architecture, s.architectures[0])
			continue
		}
		for n := range s.project.Files.Workloads {
			if w := &s.project.Files.Workloads[n]; w.Name == p.Workload && s.mixed() {
				w.Spec.Requirements.Architecture = p.Architecture
			}
		}
	}
	return nil
}

// required returns the architecture that a workload with the image requires, if any.
func (s *Supply) required(image string) cluster.Architecture {
	for _, w := range s.project.Files.Workloads {
		if w.Spec.Image == image && w.Spec.Requirements.Architecture != "" {
			return w.Spec.Requirements.Architecture
		}
	}
	return ""
}

// suits reports whether an upload has the architecture that the workloads with the image require.
func (s *Supply) suits(upload api.Image, image string) bool {
	required := s.required(image)
	return required == "" || upload.Architecture.OrDefault().Allows(required)
}

// choosePlatform tells s.docker the platform for an upload, which stands for the workloads' image.
// Unless they require one, the upload keeps its architecture, because their data is on such nodes.
// A new upload gets that of the project's others, or else that of most nodes.
func (s *Supply) choosePlatform(ctx context.Context, upload, image string) error {
	if err := s.askArchitectures(ctx); err != nil {
		return err
	}
	choices := []cluster.Architecture{s.required(image)}
	if old := s.images[upload]; old.State == cluster.ImageActive {
		choices = append(choices, old.Architecture.OrDefault())
	}
	for _, name := range slices.Sorted(maps.Keys(s.images)) {
		if other := s.images[name]; other.Project == s.name && other.Format == cluster.FormatDockerArchive && !versionSuffix.MatchString(name) {
			choices = append(choices, other.Architecture.OrDefault())
		}
	}
	choices = append(choices, s.architectures...)
	first := slices.IndexFunc(choices, func(a cluster.Architecture) bool { return slices.Contains(s.architectures, a) })
	s.docker.platform = linux + string(choices[first])
	return nil
}

// newImage is newContent for a container image of the chosen platform. It declares that only in a
// mixed cluster, because older controllers refuse the field.
func (s *Supply) newImage(place, name string) *content {
	c := s.newContent(place, name, cluster.FormatDockerArchive)
	if s.mixed() {
		c.request.Architecture = s.docker.architecture()
	}
	return c
}

func (d *docker) architecture() cluster.Architecture {
	return cluster.Architecture(strings.TrimPrefix(d.platform, linux))
}

// native returns the architecture of the user's engine; empty if it does not tell.
func (d *docker) native(ctx context.Context) cluster.Architecture {
	out, _ := d.query(ctx, "version", "--format={{.Server.Arch}}")
	return cluster.Architecture(strings.TrimSpace(string(out)))
}

// explainBuild adds the remedy to the failure of a build that may have needed emulation. It is not
// refused beforehand, because a Dockerfile that only copies or cross-compiles needs none.
func (d *docker) explainBuild(ctx context.Context, err error) error {
	native := d.native(ctx)
	if native == "" || native == d.architecture() {
		return err
	}
	return fmt.Errorf("%w; if that is \"exec format error\", your Docker (%s) cannot run programs for the nodes (%s): "+
		"install qemu-user-static on its machine, set DOCKER_HOST to an %[3]s one, or set platform: linux/%[2]s if the cluster has such nodes", err, native, d.architecture())
}
