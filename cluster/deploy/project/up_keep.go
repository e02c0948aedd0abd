package project

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

// keepExisting removes the services that exist from the files, so that no edit reaches them. A
// service that down has only stopped counts as deleted if it needs its ports or routes back.
func (u *upRun) keepExisting() {
	u.kept = map[string]int{}
	for n, wanted := range u.project.Files.Services {
		s, exists := u.before.Service(wanted.Name)
		lacks := len(u.before.Workloads[s.Workload].Ports) == 0 && len(u.specOf(n).Ports) > 0 || len(s.Routes) == 0 && len(wanted.Routes) > 0
		released := u.before.holdsData(s) && !u.before.running(s) && lacks
		if exists && s.State != api.ServiceDeleting && !released {
			u.kept[s.Name] = *cmp.Or(wanted.Count, &s.Count)
		}
	}
	u.project.Omit(slices.Collect(maps.Keys(u.kept)))
}

// scaleKept gives the kept services their counts, and adds them to a watch.
func (u *upRun) scaleKept(ctx context.Context, w *watch) error {
	for _, s := range u.before.Services {
		count, kept := u.kept[s.Name]
		if !kept {
			continue
		}
		if count != s.Count {
			if _, err := u.client.ScaleService(ctx, s.ID, api.ScaleService{Count: count, Force: u.Force}); err != nil {
				return fmt.Errorf("scale %s: %w", composeName(s), err)
			}
		}
		w.expect(s.Name, s.Revision, cluster.EffectNone)
	}
	return nil
}
