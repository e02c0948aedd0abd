package apiserver

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/status/survival"
	"github.com/ciaocloud/ciao/internal/sorting"
)

type getSurvival struct {
	ForTenant
	Project  string `query:"project" maxLength:"63" doc:"only the services of this project"`
	Service  string `query:"service" maxLength:"64" doc:"only this service, by name or id"`
	Instance string `query:"instance" maxLength:"64" doc:"this instance instead of services, by name or id"`
}

func (s *Server) registerSurvival(to audiences) {
	handle(s, to.oneTenant, operation("get-survival", http.MethodGet, "/survival", "Say what the death of its node would cost each service", "status"), s.survival)
}

func (s *Server) survival(ctx context.Context, in *getSurvival) (list api.List[cluster.Survival], err error) {
	cases := s.config.Controller
	r := cases.View()
	forecast := survival.New(r, survival.Settings{
		Overcommit: cases.Overcommit(), Ceph: cases.Site().Disks == cluster.StorageCeph, NodeGrace: s.config.NodeGrace, LoneNode: s.config.LoneNode,
	})
	switch {
	case in.Project+in.Service+in.Instance != cmp.Or(in.Project, in.Service, in.Instance):
		return list, fmt.Errorf("%w: give only one of project, service and instance", cluster.ErrInvalid)
	case in.Instance != "":
		i, err := cases.Instance(ctx, scopeOf(ctx), in.Instance)
		if err != nil {
			return list, err
		}
		list.Items = append(list.Items, forecast.Instance(i))
	case in.Service != "":
		service, err := state.Services.Find(r, scopeOf(ctx), in.Service)
		if err != nil {
			return list, err
		}
		list.Items = append(list.Items, forecast.Service(service))
	default:
		services := sorting.Sorted(state.Services.List(r, scopeOf(ctx)), func(a, b cluster.Service) int { return cmp.Compare(a.Name, b.Name) })
		services = slices.DeleteFunc(services, func(one cluster.Service) bool { return in.Project != "" && one.Spec.Project != in.Project })
		list.Items = each(services, forecast.Service)
	}
	return list, nil
}
