package deploy

import (
	"testing"

	"github.com/ciaocloud/ciao/cluster/api"
)

func TestServicesAwaitTheLastNewOneOfTheirProject(t *testing.T) {
	services := []struct {
		name, project string
		result        api.PutResult
		awaits        string
	}{
		{"web", "shop", api.PutChanged, "db"},
		{"app", "shop", api.PutCreated, "db"},
		{"db", "shop", api.PutCreated, ""},
		{"cache", "shop", api.PutUnchanged, ""},
		{"other", "blog", api.PutCreated, ""},
	}
	var d deployment
	for _, s := range services {
		request := api.PutService{Project: s.project, Aliases: []string{s.name}}
		d.request.Services = append(d.request.Services, api.PlannedService{Name: s.name, PutService: request})
		d.steps.Services = append(d.steps.Services, api.PlanStep{Applied: api.Applied{Result: s.result}})
	}
	for n, s := range services {
		if got := d.awaitedBy(n); got != s.awaits {
			t.Errorf("%s awaits %q, want %q", s.name, got, s.awaits)
		}
	}
}
