package state

import (
	"cmp"
	"encoding/json"
	"iter"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Services block the deletion of their tenant, as their instances do.
var Services = own(Noun[cluster.Service]{
	Table:   "services",
	Word:    "service",
	Meta:    func(s cluster.Service) Meta { return Meta{ID: s.ID, Tenant: s.Tenant, Name: s.Name} },
	Bound:   Bound{Rows: 2000, Bytes: 32 << 20},
	Cascade: BlockTenant,
	Usage:   serviceUsage,
	Indexes: []store.Index[cluster.Service]{
		index(byProject, func(s cluster.Service) string { return projectKey(s.Tenant, s.Spec.Project) }),
		{Name: byResource, Keys: resourcesOf},
		{Name: byAwaited, Keys: awaitedBy},
		aliasBytes,
		highServicePorts,
		servicesByHost,
	},
})

func serviceUsage(s cluster.Service) cluster.Usage {
	usage := s.Reserved()
	usage.Routes = int64(len(s.Spec.Routes))
	return usage
}

const (
	byProject  = "project"
	byResource = "resource" // what a service uses
	byAwaited  = "awaited"  // the dependencies of a service that waits or is being deleted
)

func projectKey(tenant, project string) string {
	if project == "" {
		return ""
	}
	return tenant + "/" + project
}

// ProjectSubnet is the id of the subnet of a project's services; empty if it has none.
func ProjectSubnet(r store.Reader, tenant, project string) string {
	for s := range Services.By(r, byProject, projectKey(tenant, project)) {
		return s.Subnet
	}
	return ""
}

// resourcesOf lists a service's subnet, and the workloads and uploaded images of its revisions. It
// adds the named volumes and the secrets of its current one.
func resourcesOf(s cluster.Service) []string {
	keys := known(s.Subnet)
	for _, revision := range []*cluster.Revision{&s.Current, s.Previous} {
		if revision == nil {
			continue
		}
		keys = append(keys, known(revision.Workload)...)
		keys = append(keys, ImageIDs(revision.Recipe)...)
	}
	for _, v := range s.Current.Spec.Volumes {
		if v.Volume != "" {
			keys = append(keys, s.Tenant+"/volume/"+v.Volume)
		}
	}
	for _, name := range s.Current.Spec.Secrets {
		keys = append(keys, s.Tenant+"/secret/"+name)
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

// ServicesUsing yields the services that use the subnet, workload or image with an id.
func ServicesUsing(r store.Reader, id string) iter.Seq[cluster.Service] {
	return Services.By(r, byResource, id)
}

// ServicesWithSecret yields the services whose current revision names a secret.
func ServicesWithSecret(r store.Reader, secret cluster.Secret) iter.Seq[cluster.Service] {
	return Services.By(r, byResource, secret.Tenant+"/secret/"+secret.Name)
}

func awaitedBy(s cluster.Service) (keys []string) {
	if s.Waits() || s.Deleting {
		for _, d := range s.Spec.DependsOn {
			keys = append(keys, s.Tenant+"/"+d.Service)
		}
	}
	return keys
}

// ServicesAwaiting yields the dependents of a service that wait to start, or are being deleted.
func ServicesAwaiting(r store.Reader, s cluster.Service) iter.Seq[cluster.Service] {
	return Services.By(r, byAwaited, s.Tenant+"/"+s.Name)
}

// ServiceNamed returns a tenant's service by its name, never by its id.
func ServiceNamed(r store.Reader, tenant, name string) (cluster.Service, bool) {
	for s := range Services.By(r, ByName, tenant+"/"+name) {
		return s, true
	}
	return cluster.Service{}, false
}

// ServiceOfName returns the service that has a name, or that reserves it for its instances.
func ServiceOfName(r store.Reader, tenant, name string) (cluster.Service, bool) {
	names := []string{name}
	if stem := strings.TrimRight(name, "0123456789"); stem != name && strings.HasSuffix(stem, "-") {
		names = append(names, stem[:len(stem)-1])
	}
	for _, name := range names {
		if s, found := ServiceNamed(r, tenant, name); found {
			return s, true
		}
	}
	return cluster.Service{}, false
}

// restoredService rewrites a service of a backup. Its --force was given for the data of that time.
func restoredService(value []byte) ([]byte, error) {
	var s cluster.Service
	if err := json.Unmarshal(value, &s); err != nil {
		return nil, cluster.Wrap(err, "read a service of the backup")
	}
	if !s.Rollout.Force {
		return value, nil
	}
	s.Rollout.Force = false
	return json.Marshal(s)
}

// ServiceName is the name of a service, or its id when it is gone.
func ServiceName(r store.Reader, id string) string {
	row, _ := Services.Get(r, id)
	return cmp.Or(row.Name, id)
}

// numbersAtCount are the numbers that a service has, or is likely to get, at its count.
func numbersAtCount(s cluster.Service) []int {
	numbers := slices.Clone(s.Numbers[:min(len(s.Numbers), s.Spec.Count)])
	for n := 1; len(numbers) < s.Spec.Count; n++ {
		if _, has := slices.BinarySearch(s.Numbers, n); !has {
			numbers = append(numbers, n)
		}
	}
	return numbers
}
