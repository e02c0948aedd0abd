package compose

import (
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/ciaocloud/ciao/cluster"
)

// profiles returns the profiles that the options or the project's variables enable.
func (r *reader) profiles(p *types.Project) []string {
	if len(r.options.Profiles) > 0 {
		return slices.Clone(r.options.Profiles)
	}
	return strings.Fields(strings.ReplaceAll(p.Environment["COMPOSE_PROFILES"], ",", " "))
}

// selectServices returns the services that the profiles and Options.Services choose.
func (r *reader) selectServices(p *types.Project) map[string]bool {
	profiles, wanted := r.profiles(p), r.options.Services
	for _, name := range wanted {
		if _, defined := p.Services[name]; !defined {
			r.refuseAt(r.places[""], nil, "there is no service %.70q; %s", name, suggest(name, sorted(p.Services), "`ciao compose config --services` lists them"))
		}
		profiles = append(profiles, p.Services[name].Profiles...)
	}
	if len(wanted) == 0 {
		wanted = sorted(p.Services)
	}
	active := map[string]bool{}
	var add func(name string)
	add = func(name string) {
		if s, defined := p.Services[name]; defined && !active[name] && s.HasProfile(profiles) {
			active[name] = true
			for other := range s.DependsOn {
				if !r.options.NoDeps {
					add(other)
				}
			}
		}
	}
	for _, name := range wanted {
		add(name)
	}
	if len(p.Services) == 0 && len(r.problems) == 0 {
		r.refuseAt(r.places[""], nil, "has no services; add one below services")
	}
	return active
}

// startOrder returns the active services, each after its dependencies, and reports the cycles.
func (t *translator) startOrder() []string {
	cut := map[[2]string]bool{}
	for {
		order, cycle := cluster.StartOrder(sorted(t.active), func(name string) (all []cluster.Dependency) {
			for _, other := range sorted(t.Services[name].DependsOn) {
				if t.active[other] && !cut[[2]string{name, other}] {
					all = append(all, cluster.Dependency{Service: other})
				}
			}
			return all
		})
		if cycle == nil || t.full() || len(cut) > maxProblems {
			return order
		}
		last := cycle[len(cycle)-1]
		t.refuse(t.dependencyKey(last, cycle[0]), "%s", cycle)
		cut[[2]string{last, cycle[0]}] = true
	}
}

// dependencyKey returns the key that makes one service depend on another.
func (t *translator) dependencyKey(name, other string) key {
	service := key{"services", name}
	for _, list := range []string{"depends_on", "links", "volumes_from"} {
		if k := service.at(list, other); t.locate(k) != t.locate(k[:3]) {
			return k
		}
	}
	return service.at("depends_on")
}

var conditions = map[string]cluster.Condition{
	types.ServiceConditionStarted:               cluster.UntilStarted,
	types.ServiceConditionHealthy:               cluster.UntilReady,
	types.ServiceConditionCompletedSuccessfully: cluster.UntilCompleted,
}

func (s *service) dependencies() (all []cluster.Dependency) {
	for _, name := range sorted(s.DependsOn) {
		dependency, k := s.DependsOn[name], s.t.dependencyKey(s.Name, name)
		switch other, defined := s.t.Services[name]; {
		case !defined:
			s.t.undefined(k, "services", name, sorted(s.t.Services))
		case !s.t.active[name] && dependency.Required && !s.t.noDeps:
			s.t.refuse(k, "%s is only in the profile %s; pass --profile %[2]s, or add required: false", name, other.Profiles[0])
		case s.t.active[name], s.t.noDeps:
			all = append(all, cluster.Dependency{Service: s.t.serviceNames[name], Condition: conditions[dependency.Condition], Optional: !dependency.Required})
			if own := s.t.serviceNames[s.Name]; dependency.Restart {
				if s.t.out.RestartsWith == nil {
					s.t.out.RestartsWith = map[string][]string{}
				}
				s.t.out.RestartsWith[own] = append(s.t.out.RestartsWith[own], s.t.serviceNames[name])
			}
		}
	}
	return all
}
