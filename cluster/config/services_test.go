package config

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/cluster"
)

// The name and the workloads may be in other files than the services.
func TestServicesGetDefaultsFromOtherFiles(t *testing.T) {
	var files Files
	for _, text := range []string{
		`workloads:
- {name: web, kind: container, image: b}
- {name: migrate, kind: container, image: b, on_exit: stay}
- {name: report, kind: container, image: b}`,
		`services: [{name: web, workload: web}, {name: migrate, workload: migrate, count: 0}]
jobs: [{name: report, workload: report, schedule: "@daily"}]`,
		"name: shop\nservices: []",
	} {
		if err := files.Read("m.yaml", strings.NewReader(text)); err != nil {
			t.Fatal(err)
		}
	}
	for n, want := range []cluster.ExitPolicy{cluster.RestartAlways, cluster.StayExited, cluster.StayExited} {
		if w := files.Workloads[n]; w.Spec.OnExit != want {
			t.Errorf("workload %s has on_exit %s, want %s", w.Name, w.Spec.OnExit, want)
		}
	}
	want := []Service{{Name: "web", Workload: "web", Project: "shop"}, {Name: "migrate", Workload: "migrate", Count: new(int), Project: "shop"}}
	if diff := cmp.Diff(want, files.Services); diff != "" || files.Jobs[0].Project != "shop" {
		t.Errorf("the job is %+v; services (-want +got): %s", files.Jobs[0], diff)
	}
}

func TestBadServicesAndJobs(t *testing.T) {
	service := func(keys string) string { return "services:\n- name: web\n  workload: web\n  " + keys }
	job := func(keys string) string { return "jobs:\n- name: report\n  workload: web\n  " + keys }
	for file, want := range map[string]string{
		service("count: -1"):                            "line 4, column 10: services[0].count: must be from 0 to 1000",
		service("update: {parallel: 0}"):                "line 4, column 22: services[0].update.parallel: must be at least 1",
		service("update: {deadline: 0s}"):               "line 4, column 22: services[0].update.deadline: must be at least 1s",
		service("update: {on_failure: undo}"):           `line 4, column 24: services[0].update.on_failure: "undo" is not known`,
		service("\n- {name: web, workload: db}"):        `line 5, column 10: services[1].name: "web" is the name of another service`,
		job("schedule: '61 * * * *'"):                   "line 4, column 13: jobs[0].schedule: ",
		job("schedule: '@daily'\n  time_zone: X"):       "line 5, column 14: jobs[0].time_zone: ",
		job("keep: 0"):                                  "line 4, column 9: jobs[0].keep: must be at least 1",
		"services: [{name: Web}]":                       "services[0].workload: is missing",
		"name: My Shop\nservices: []":                   `line 1, column 7: name: "My Shop" is not a name`,
		"{name: a, jobs: []}\n---\n{name: b, jobs: []}": "line 3, column 8: name: an earlier manifest is named a",
		"workloads: []\nservices: {web: {}}":            "line 2, column 11: services: must be a list",
	} {
		if _, err := ParseManifest("m.yaml", []byte(file)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: error = %v, want it to contain %q", file, err, want)
		}
	}
	if _, err := ParseWorkloads("m.yaml", []byte(service(""))); err == nil || !strings.Contains(err.Error(), "ciao apply") {
		t.Errorf("services in a file of workloads: %v", err)
	}
}
