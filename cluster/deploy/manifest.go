package deploy

import (
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/config"
)

// Document returns a value whose JSON is a manifest that `ciao apply` reads back. It is meant for
// translated files, which have neither jobs nor repositories.
func Document(manifest config.Manifest) any {
	type instances struct {
		Name     string            `json:"name"`
		Workload string            `json:"workload"`
		Count    int               `json:"count"`
		Labels   map[string]string `json:"labels,omitempty"`
	}
	type service struct {
		Name      string               `json:"name"`
		Workload  string               `json:"workload"`
		Count     *int                 `json:"count,omitempty"`
		Labels    map[string]string    `json:"labels,omitempty"`
		Update    cluster.UpdatePolicy `json:"update,omitzero"`
		OnLost    cluster.LostPolicy   `json:"on_lost,omitempty"`
		Aliases   []string             `json:"aliases,omitempty"`
		DependsOn []cluster.Dependency `json:"depends_on,omitempty"`
		Project   string               `json:"-"` // the manifest's name

		Routes []cluster.Route `json:"routes,omitempty"`
	}
	type volume struct {
		Name        string          `json:"name"`
		SizeMiB     int64           `json:"size_mib,omitempty"`
		Image       string          `json:"image,omitempty"`
		From        string          `json:"from,omitempty"`
		Part        string          `json:"part,omitempty"`
		Storage     cluster.Storage `json:"storage,omitempty"`
		AnyProject  bool            `json:"any_project,omitempty"`
		Backup      *bool           `json:"backup,omitempty"`
		DefaultSize bool            `json:"-"`
	}
	type securityGroup struct {
		Name     string        `json:"name"`
		Project  string        `json:"-"` // the manifest's name
		Inbound  cluster.Rules `json:"inbound,omitzero"`
		Outbound cluster.Rules `json:"outbound,omitzero"`
	}
	file := struct {
		Name      string               `json:"name,omitempty"`
		Volumes   []volume             `json:"volumes,omitempty"`
		Workloads []api.CreateWorkload `json:"workloads"`
		Instances []instances          `json:"instances,omitempty"`
		Services  []service            `json:"services,omitempty"`

		SecurityGroups []securityGroup `json:"security_groups,omitempty"`
	}{Name: manifest.Name}
	for _, g := range manifest.SecurityGroups {
		file.SecurityGroups = append(file.SecurityGroups, securityGroup(g))
	}
	for _, v := range manifest.Volumes {
		file.Volumes = append(file.Volumes, volume(v))
	}
	for _, s := range manifest.Services {
		file.Services = append(file.Services, service(s))
	}
	for _, w := range manifest.Workloads {
		file.Workloads = append(file.Workloads, api.NewWorkload(w.Name, w.Visibility, w.Spec))
	}
	for _, i := range manifest.Instances {
		file.Instances = append(file.Instances, instances(i))
	}
	return file
}

// WorkloadsOf returns the workloads that a manifest defines or uses, each with the number of its
// instances there.
func WorkloadsOf(manifest config.Manifest) (asked []api.ExplainWorkload) {
	index := map[string]int{}
	for _, w := range manifest.Workloads {
		index[w.Name] = len(asked)
		asked = append(asked, api.ExplainWorkload{Definition: new(api.NewWorkload(w.Name, w.Visibility, w.Spec))})
	}
	for _, entry := range manifest.Instances {
		if _, known := index[entry.Workload]; !known {
			index[entry.Workload] = len(asked)
			asked = append(asked, api.ExplainWorkload{Workload: entry.Workload})
		}
		asked[index[entry.Workload]].Count += entry.Count
	}
	return asked
}
