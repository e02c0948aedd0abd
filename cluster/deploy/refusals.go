package deploy

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
)

// answerRefusals changes the request where the client knows more than the controller, and reports
// whether it did. Each change is made once, so repeated plans end.
func (p *Plan) answerRefusals(ctx context.Context) (changed bool, err error) {
	d := p.deployment
	for _, r := range d.steps.Refusals {
		if r.List != api.PlanServices || !within(r.Index, d.request.Services) {
			continue
		}
		s, found := &d.request.Services[r.Index], r.Problem.Diagnosis
		if !s.Force && slices.Contains(p.options.Renew, s.Name) && slices.Contains(renewable, found.Cause) {
			s.Force, changed = true, true
			continue
		}
		unchecked := slices.DeleteFunc(slices.Clone(found.Paths), func(name string) bool { return slices.Contains(s.AbsentPaths, name) })
		absent, err := p.absentPaths(ctx, s.Name, unchecked)
		if err != nil {
			return false, err
		}
		s.AbsentPaths, changed = append(s.AbsentPaths, absent...), changed || len(absent) > 0
	}
	return changed, nil
}

// renewable are the refusals that concern only data which [Options.Renew] gives up.
var renewable = []cluster.Cause{cluster.CauseOwnVolume, cluster.CauseHiddenData, cluster.CauseLocalData}

// probeTimeout bounds the check of a path in one instance.
const probeTimeout = 3 * time.Second

// absentPaths returns those of the paths that are certainly absent from all instances of a service.
// A mount there covers nothing, because a VOLUME's directory always exists.
func (p *Plan) absentPaths(ctx context.Context, service string, paths []string) ([]string, error) {
	if len(paths) == 0 {
		return nil, nil
	}
	members, err := p.client.Instances(ctx, client.InstanceFilter{Service: service})
	if err != nil {
		return nil, err
	}
	mayHave := func(i api.Instance, name string) bool {
		ctx, cancel := context.WithTimeout(ctx, probeTimeout)
		defer cancel()
		read := func(name string) error {
			return p.client.CopyFrom(ctx, i.ID, client.Copy{Path: name, FollowLink: true}, io.Discard)
		}
		// A missing container is also "not found", so read a file that every container has.
		return !errors.Is(read(name), cluster.ErrNotFound) || read("/etc/hostname") != nil
	}
	return slices.DeleteFunc(paths, func(name string) bool {
		return slices.ContainsFunc(members, func(i api.Instance) bool { return mayHave(i, name) })
	}), ctx.Err()
}
