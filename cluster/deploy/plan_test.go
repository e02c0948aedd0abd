package deploy

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/config"
)

var onlyWeb = []api.Workload{{Name: "web"}}

func filesOf(entries ...config.Instances) *config.Files {
	return &config.Files{Manifest: config.Manifest{Instances: entries}}
}

// Planning allocates in proportion to the entries and the instances, also where it refuses.
func TestPlanIsLinear(t *testing.T) {
	const n = 2000
	var entries []config.Instances
	var there []api.Instance
	for i := range n {
		name := fmt.Sprintf("web-%d", i+1)
		entries = append(entries, config.Instances{Name: name, Workload: "web", Count: 1})
		there = append(there, api.Instance{Name: name, Workload: "web"})
	}
	for name, test := range map[string]struct {
		files   *config.Files
		refused string
	}{
		"many entries":    {filesOf(entries...), ""},
		"a changed label": {filesOf(config.Instances{Name: "web", Workload: "web", Count: n, Labels: map[string]string{"a": "b"}}), "1999 more of this entry"},
		"a lower count":   {filesOf(config.Instances{Name: "web", Workload: "web", Count: 2}), "web-12 … web-2000`"},
	} {
		var err error
		if allocations := testing.AllocsPerRun(1, func() { _, err = planOf(test.files, nil, onlyWeb, there) }); allocations > 50*n {
			t.Errorf("%s: %g allocations", name, allocations)
		}
		if said := fmt.Sprint(err); (err != nil) != (test.refused != "") || !strings.Contains(said, test.refused) || len(said) > 500 {
			t.Errorf("%s: %.600s", name, said)
		}
	}
}

// TestPlanIgnoresInstancesBeingDeleted checks that a file is refused while one of its instances is
// being deleted.
func TestPlanIgnoresInstancesBeingDeleted(t *testing.T) {
	manifest := filesOf(config.Instances{Name: "back", Workload: "web", Count: 1})
	there := api.Instance{Name: "back", Workload: "web", State: cluster.Stopped}
	if _, err := planOf(manifest, nil, onlyWeb, []api.Instance{there}); err != nil {
		t.Fatal(err)
	}
	there.State = cluster.Deleting
	_, err := planOf(manifest, nil, onlyWeb, []api.Instance{there})
	if !errors.Is(err, cluster.ErrConflict) || !strings.Contains(err.Error(), "instance back is being deleted") {
		t.Errorf("%v, want a conflict", err)
	}
}

// What is planned from what is there and a count: never more instances than the file wants.
func TestPlanOfAnotherCount(t *testing.T) {
	for name, test := range map[string]struct {
		there   string // names
		count   int
		wanted  string // names afterwards
		made    string // names of requests
		refused string
	}{
		"none":                        {"", 3, "front-1 front-2 front-3", "front*3", ""},
		"1 to 3":                      {"front", 3, "front front-2 front-3", "front-2*1 front-3*1", ""},
		"3 to 1":                      {"front-1 front-2 front-3", 1, "", "", "`ciao delete instance front-2 front-3`"},
		"3 to 1, two deleted":         {"front-3", 1, "front-3", "", ""},
		"a gap":                       {"front-1 front-3", 3, "front-1 front-2 front-3", "front-2*1", ""},
		"one beyond the count":        {"front-5", 2, "front-1 front-5", "front-1*1", ""},
		"12 to 11":                    {"front-1 front-2 front-3 front-4 front-5 front-6 front-7 front-8 front-9 front-10 front-11 front-12", 11, "", "", "instance front-12`"},
		"both forms":                  {"front front-1", 1, "", "", "there are 2 instances of front, and the file wants 1"},
		"after an evacuation":         {"front-r2", 2, "front-r2 front-2", "front-2*1", ""},
		"another evacuation":          {"front-1-r1 front-2 front-1-r2", 2, "front-1-r2 front-2", "", ""},
		"of others":                   {"front-1x front-01 frontier front-back", 1, "front", "front*1", ""},
		"what another entry asks for": {"front-2", 1, "front", "front*1", ""},
	} {
		t.Run(name, func(t *testing.T) {
			manifest := filesOf(config.Instances{Name: "front", Workload: "web", Count: test.count})
			if strings.Contains(name, "another entry") {
				manifest.Instances = append(manifest.Instances, config.Instances{Name: "front-2", Workload: "web", Count: 1})
				test.wanted += " front-2"
			}
			var there []api.Instance
			for _, name := range strings.Fields(test.there) {
				there = append(there, api.Instance{Name: name, Workload: "web", State: cluster.Active})
			}
			p, err := planOf(manifest, nil, onlyWeb, there)
			if test.refused != "" {
				if !errors.Is(err, cluster.ErrConflict) || !strings.Contains(err.Error(), test.refused) {
					t.Errorf("%v, want a refusal with %q", err, test.refused)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			var made []string
			for _, r := range p.requests {
				made = append(made, fmt.Sprintf("%s*%d", r.request.Name, r.request.Count))
			}
			if got := strings.Join(p.names, " "); got != test.wanted || strings.Join(made, " ") != test.made {
				t.Errorf("names %s, requests %v; want %s, %s", got, made, test.wanted, test.made)
			}
		})
	}
}
