package cnci

import (
	"net/netip"
	"slices"

	"github.com/ciaocloud/ciao/cluster/network"
)

// services are the wanted services. A candidate is a backend while it passes the agent's own
// probes, so a failed instance leaves the balancer without a controller.
func (a *Agent) services() (services []network.Service) {
	passing := map[netip.Addr]bool{}
	for _, host := range a.wanted.Endpoints {
		for _, address := range host.Addresses {
			passing[address] = a.passes(host.Instance)
		}
	}
	for _, s := range a.wanted.Services {
		service := network.Service{Name: s.Name, Address: s.Address, Unready: slices.Clone(s.Unready), Single: s.Single, Lenient: s.Lenient, Ports: portsOf(s.Ports)}
		for _, address := range s.Candidates {
			if passing[address] {
				service.Backends = append(service.Backends, address)
			} else {
				service.Unready = append(service.Unready, address)
			}
		}
		services = append(services, service)
	}
	return services
}

// projects are the wanted projects.
func (a *Agent) projects() (projects []network.Project) {
	for _, p := range a.wanted.Projects {
		var project network.Project
		for _, member := range p.Members {
			project = append(project, network.ProjectMember(member))
		}
		projects = append(projects, project)
	}
	return projects
}
