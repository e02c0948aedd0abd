package usecase

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/status/search"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// target finds an instance by id or name, or the only instance of a service.
func (c *Controller) target(ctx context.Context, scope, ref string) (cluster.Instance, error) {
	return read(ctx, c, func(r store.Reader) (cluster.Instance, error) {
		instance, _, err := findInstance(r, scope, ref)
		if !errors.Is(err, cluster.ErrNotFound) {
			return instance, err
		}
		service, members, failure := serviceMembers(r, scope, ref)
		switch {
		case errors.Is(failure, cluster.ErrNotFound):
			return instance, err
		case failure != nil:
			return instance, failure
		case len(members) == 0:
			return instance, fmt.Errorf("%w: service %s has no instances; see `ciao show service %[2]s`", cluster.ErrConflict, service.Name)
		case len(members) > 1:
			return instance, fmt.Errorf("%w: service %s has %d instances; name one of them: %s", cluster.ErrConflict, service.Name, len(members), choices(members))
		}
		return members[0], nil
	})
}

// serviceMembers returns a service and its instances that are not being deleted, in order of names.
func serviceMembers(r store.Reader, scope, ref string) (cluster.Service, []cluster.Instance, error) {
	service, err := state.Services.Find(r, scope, ref)
	if err != nil {
		return service, nil, err
	}
	members, _, err := search.Find(r, service.Tenant, search.Query{Filter: search.Filter{Service: service.ID}, Sort: "name"})
	return service, slices.DeleteFunc(members, func(i cluster.Instance) bool { return i.Desired == cluster.WantDeleted }), err
}

func choices(members []cluster.Instance) string {
	const most = 10
	var names []string
	for _, member := range members[:min(len(members), most)] {
		names = append(names, member.Name)
	}
	if len(members) > most {
		names = append(names, "…")
	}
	return strings.Join(names, ", ")
}

// maxBackends is how many instances of a service are tried for one connection.
const maxBackends = 3

// backends returns some ready instances of a service, in random order. Like its DNS name, a service
// of one instance leads to that instance even if it is not ready.
func backends(r store.Reader, scope, ref string) ([]cluster.Instance, error) {
	service, members, err := serviceMembers(r, scope, ref)
	if err != nil || len(members) == 1 && members[0].State == cluster.Active {
		return members, err
	}
	if members = slices.DeleteFunc(members, func(i cluster.Instance) bool { return !i.Ready() }); len(members) == 0 {
		return nil, fmt.Errorf("%w: service %s has no ready instance; see `ciao show service %[2]s`", cluster.ErrConflict, service.Name)
	}
	rand.Shuffle(len(members), func(i, j int) { members[i], members[j] = members[j], members[i] })
	return members[:min(len(members), maxBackends)], nil
}
