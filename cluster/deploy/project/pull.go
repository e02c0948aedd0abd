package project

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/deploy/compose"
	"github.com/ciaocloud/ciao/cluster/deploy/compose/supply"
)

// Each node has its own copy of a tag, and pull cannot know where instances will run. So one node
// pulls the image, and pull marks each service that does not run that image yet. The next up gives
// a marked service a revision whose instances pull, and removes the mark.
//
// A mark is an otherwise unused workload, so that it outlives down and is seen from every machine.

// PullOptions say what pull does.
type PullOptions struct {
	Supply         supply.Options
	IgnoreFailures bool // report them as warnings
}

// Pull fetches the images of the files' services from their registries, and changes no service.
func (p *Project) Pull(ctx context.Context, files *compose.Project, options PullOptions) error {
	supplies, err := supply.Pull(ctx, p.Client, files, options.Supply)
	if err != nil {
		return err
	}
	type answer struct {
		digests []string
		err     error
	}
	answers := map[string]answer{} // by image
	var problems []error
	for _, s := range files.Files.Services {
		spec, status := workloadOf(files.Files, s), "pulled"
		switch sent := slices.IndexFunc(supplies.Changes, func(c supply.Change) bool { return c.Name == spec.Image }); {
		case sent >= 0:
		case !supplies.NodesPull(spec.Image):
			status = "skipped, because its image is built or uploaded"
		case spec.Pull == cluster.PullNever:
			status = "skipped, because its pull_policy is never"
		default:
			a, asked := answers[spec.Image]
			if !asked {
				p.Observer.Send(StatusChanged{s.Aliases[0], "pulling " + spec.Image})
				a.digests, a.err = p.pullImage(ctx, p.Client.Pull, s.Name, spec)
				answers[spec.Image] = a
			}
			if err = a.err; err == nil {
				status, err = p.compareImage(ctx, s.Name, spec.Image, a.digests)
			}
			if ctx.Err() != nil {
				return context.Cause(ctx)
			} else if err != nil {
				problems = append(problems, fmt.Errorf("pull the image of %s: %w", s.Aliases[0], err))
				continue
			}
		}
		p.Observer.Send(StatusChanged{s.Aliases[0], status})
	}
	if !options.IgnoreFailures {
		return errors.Join(problems...)
	}
	for _, problem := range problems {
		p.warn("%v", problem)
	}
	return nil
}

// puller is client.Client.Pull or PullMissing.
type puller func(context.Context, api.CreateWorkload, func(api.Instance) error) ([]string, error)

// pullImage makes a node that could run a service pull its image, and returns the image's digests.
func (p *Project) pullImage(ctx context.Context, pull puller, service string, of *cluster.WorkloadSpec) ([]string, error) {
	spec := cluster.WorkloadSpec{Kind: cluster.KindContainer, Image: of.Image, Entrypoint: []string{"true"}} // it never starts
	spec.Requirements = cluster.Requirements{
		VCPUs:     cluster.VCPU / 100,
		MemoryMiB: cluster.MinMemoryMiB,
		Node:      of.Requirements.Node,
		Hostname:  of.Requirements.Hostname,
		Labels:    of.Requirements.Labels,

		Architecture: of.Requirements.Architecture,
	}
	// A service with grants stays on its node, unless the files choose another.
	if w, r := p.Workloads[service], &spec.Requirements; len(w.HostMounts)+len(w.Devices) > 0 && r.Hostname == "" && len(r.Labels) == 0 {
		for _, i := range where(p.Instances[service], func(i api.Instance) bool { return i.State == cluster.Active }) {
			r.Node = i.Node
		}
	}
	var stuck time.Time
	return pull(ctx, api.NewWorkload(service, cluster.Private, spec.WithDefaults()), func(i api.Instance) error {
		if !retrying(i) && (i.State != cluster.Pending || i.Reason == "") {
			stuck = time.Time{}
		} else if stuck = cmp.Or(stuck, time.Now()); time.Since(stuck) >= retryPatience {
			return failed(cluster.ErrUnavailable, "%s", i.Reason)
		}
		return nil
	})
}

// compareImage marks a service, unless all its instances run the image with these digests.
func (p *Project) compareImage(ctx context.Context, service, image string, digests []string) (status string, err error) {
	members := p.Instances[service]
	outdated := slices.ContainsFunc(members, func(i api.Instance) bool {
		has, _ := p.Client.ImageDigests(ctx, i.ID) // an image that is unknown may be an older one
		return !slices.ContainsFunc(has, func(digest string) bool { return slices.Contains(digests, digest) })
	})
	switch {
	case len(members) > 0 && !outdated:
		return "up to date", p.unmark(ctx, []string{service})
	case p.marked(service, image):
	default:
		if err = p.unmark(ctx, []string{service}); err != nil { // it may be for another image
			return "", err
		}
		mark := api.CreateWorkload{Name: markName(service), Kind: cluster.KindContainer, Image: image}
		mark.Description = "ciao compose pull has fetched this image for service " + service + "; the next up uses it, and deletes this workload"
		if _, err = p.Client.CreateWorkload(ctx, mark); errors.Is(err, cluster.ErrExists) { // a concurrent pull
			err = nil
		}
	}
	return "pulled; the next up uses it", err
}

func markName(service string) string {
	return fmt.Sprintf("%s-pull-%.3x", service, sha256.Sum256([]byte(service)))
}

func isMark(name string) bool {
	return name == markName(name[:max(0, strings.LastIndex(name, "-pull-"))])
}

func (p *Project) marked(service, image string) bool {
	return p.Workloads[markName(service)].Image == image
}

func (p *Project) unmark(ctx context.Context, services []string) error {
	var ids []string
	for _, service := range services {
		if mark, exists := p.Workloads[markName(service)]; exists {
			ids = append(ids, mark.ID)
		}
	}
	return deleteUnused(ctx, ids, p.Client.DeleteWorkload)
}
