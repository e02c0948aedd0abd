package nouns

import (
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

func TestStateOfAProject(t *testing.T) {
	web := api.Service{ID: "web", Name: "web", Project: "shop", State: api.ServiceReady, Count: 1, Ready: 1}
	db := api.Service{ID: "db", Name: "db", Project: "shop", State: api.ServiceDegraded, Count: 1, Reason: "waits for db-1"}
	var job api.Job
	job.Project = "shop"
	unfinished := api.Source{Attention: &cluster.Concern{Severity: cluster.Warning, Summary: "unfinished"}}
	for want, c := range map[string]struct {
		parts  Project
		source api.Source
	}{
		"ready: ":                 {Project{Services: []api.Service{web}}, api.Source{State: cluster.SourceInterrupted}},
		"ready: unfinished":       {Project{Services: []api.Service{web}}, unfinished},
		"down: unfinished":        {Project{}, unfinished},
		"no-services: ":           {source: api.Source{Format: cluster.SourceManifest}},
		"stopped: ":               {parts: Project{Services: []api.Service{db}}},
		"degraded: db is stopped": {parts: Project{Services: []api.Service{web, db}}},
		"jobs-only: ":             {Project{Jobs: []api.Job{job}}, api.Source{Format: cluster.SourceManifest}},
	} {
		c.parts.stopped, c.source.Name = map[string]bool{"db": true}, "shop"
		if p := c.parts.split([]api.Source{c.source})[0]; string(p.State)+": "+p.Reason != want || p.Attention != c.source.Attention {
			t.Errorf("got %s: %s with %+v, want %s", p.State, p.Reason, p.Attention, want)
		}
	}
}
