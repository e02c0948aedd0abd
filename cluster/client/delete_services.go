package client

import (
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

// DeletionOrder returns the names of services, each before those that it depends on. If they are
// deleted in this order, the controller stops each one only after its dependents are gone. There is
// no need to wait between the requests.
func DeletionOrder(services []api.Service) []string {
	names, dependencies := make([]string, len(services)), map[string][]cluster.Dependency{}
	for n, s := range services {
		names[len(names)-1-n], dependencies[s.Name] = s.Name, s.DependsOn
	}
	order, _ := cluster.StartOrder(names, func(name string) []cluster.Dependency { return dependencies[name] })
	slices.Reverse(order)
	return order
}
