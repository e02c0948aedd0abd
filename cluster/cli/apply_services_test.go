package cli_test

import (
	"fmt"
	"net/http"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
)

const shop = `name: shop
workloads:
- {name: web, kind: container, image: "shop:1", stop_grace: 0s, health: {port: 80, path: /}, requirements: {vcpus: 0.1, memory_mib: 32}}
- {name: report, kind: container, image: report}
services:
- {name: web, workload: web, update: {stable: 0s, deadline: 1m}}
- {name: api, workload: web, count: 2, update: {stable: 0s, deadline: 1m}}
jobs:
- {name: report, workload: report, schedule: "@yearly"}
`

// edited writes the manifest shop with replacements, which are pairs of old and new text.
func edited(t *testing.T, pairs ...string) string {
	return file(t, strings.NewReplacer(pairs...).Replace(shop))
}

// changes returns the lines of an apply's table that are not "unchanged", without their padding.
func changes(t *testing.T, args ...string) (lines []string) {
	t.Helper()
	for line := range strings.Lines(works(t, append([]string{"apply"}, args...)...)) {
		if words := slices.DeleteFunc(strings.Fields(line), func(w string) bool { return w == "-" }); words[0] != "KIND" && words[2] != "unchanged" {
			lines = append(lines, strings.Join(words, " "))
		}
	}
	return lines
}

func TestApplyServices(t *testing.T) {
	parallel(t)
	become(t, apiservertest.NewCluster(t))
	expect := func(what string, args []string, want ...string) {
		t.Helper()
		if diff := cmp.Diff(want, changes(t, args...)); diff != "" {
			t.Fatalf("%s (-want +got): %s", what, diff)
		}
	}
	first := edited(t)
	expect("a dry run", []string{"-f", first, "--dry-run"},
		"workload web missing", "workload report missing", "service web missing 1 would start", "service api missing 2 would start", "job report missing")
	expect("the first apply", []string{"-f", first, "--wait"},
		"workload web created", "workload report created", "service web created 1 will start", "service api created 2 will start", "job report created")
	works(t, "scale", "web", "2", "--wait")
	expect("the same file after scaling", []string{"-f", first})
	for _, noun := range []string{"services"} {
		expect("the output of list "+noun, []string{"-f", file(t, works(t, "list", noun, "-o", "yaml"))})
	}
	expect("more memory", []string{"-f", edited(t, "memory_mib: 32", "memory_mib: 64", "count: 2", "count: 1"), "--dry-run"},
		"workload web outdated requirements.memory_mib", "service web outdated requirements.memory_mib 2 would restart",
		"service api outdated count, requirements.memory_mib 1 would restart, 1 would be deleted")
	expect("another image", []string{"-f", edited(t, "shop:1", "shop:2"), "--wait"},
		"workload web changed image", "service web changed image 2 will be replaced", "service api changed image 2 will be replaced")
	if got := works(t, "list", "services", "-f", "{{.name}} {{.state}} {{.updated}} {{.image}}"); got != "api ready 2 shop:2\nweb ready 2 shop:2\n" {
		t.Errorf("after the update, the services are %s", got)
	}

	works(t, "create", "service", "other", "--workload", "web", "--count", "0")
	rest := file(t, "name: shop\nservices: [{name: web, workload: web, update: {stable: 0s, deadline: 1m}}]")
	expect("without --prune", []string{"-f", rest})
	expect("with --prune", []string{"-f", rest, "--prune", "--wait"}, "service api deleted 2 will be deleted", "job report deleted")
	if got := works(t, "list", "services", "-f", "{{.name}}"); got != "other\nweb\n" {
		t.Errorf("after pruning, the services are %s", got)
	}
}

func TestRefusedApplyChangesNothing(t *testing.T) {
	parallel(t)
	become(t, apiservertest.New(t))
	works(t, "apply", "-f", file(t, "name: blog\nworkloads: [{name: db, kind: container, image: db}]\nservices: [{name: db, workload: db, count: 0}]"))
	works(t, "update", "quota", "blue", "instances", "4")
	state := func() string {
		return works(t, "list", "workloads", "-o", "json") + works(t, "list", "services", "-f", "{{.name}} {{.project}}")
	}
	before := state()
	for _, test := range []struct {
		name string
		code int
		file string
		says string
	}{
		{"quota across services", 6, edited(t, "workload: web, update", "workload: web, count: 3, update"), "line 7"},
		{"quota across services and instances", 6, file(t, shop+"instances: [{name: x, workload: report, count: 2}]"), "line 10"},
		{"another project's service", 4, edited(t, "name: api", "name: db"), "service db belongs to the manifest named blog"},
		{"a missing secret", 3, edited(t, "image: report", "image: report, secrets: [token]"), "line 4"},
		{"a missing workload", 3, edited(t, "workload: report", "workload: reprot"), "did you mean report?"},
		{"one port for two services", 4, edited(t, "stop_grace: 0s", "ports: [{port: 80, published: 80}]"), "line 7"},
	} {
		t.Run(test.name, func(t *testing.T) {
			refuses(t, test.code, []string{"apply", "-f", test.file}, "nothing was changed", test.says)
		})
	}
	refuses(t, 2, []string{"apply", "--prune", "-f", edited(t, "name: shop\n", "")}, "needs a manifest with a name")
	if after := state(); after != before {
		t.Errorf("before: %s\nafter: %s", before, after)
	}
	taken := changes(t, "--take-over", "-f", file(t, "name: shop\nservices: [{name: db, workload: db}]"))
	if want := []string{"service db changed project (was blog)"}; !slices.Equal(taken, want) {
		t.Errorf("a take-over says %q, want %q", taken, want)
	}
}

func TestApplyNamesExistingVolumes(t *testing.T) {
	parallel(t)
	become(t, apiservertest.New(t))
	works(t, "create", "volume", "db-1-data", "--size", "1MiB")
	got := changes(t, "-f", file(t, "workloads: [{name: db, kind: container, image: db, volumes: [{size_mib: 1, target: /data}]}]\nservices: [{name: db, workload: db}]"))
	if want := "service db created 1 will start, with the existing volume db-1-data"; !slices.Contains(got, want) {
		t.Errorf("apply says %q, want %q", got, want)
	}
}

// Only what differs is sent, so the next apply continues an interrupted one. A service that
// somebody changes after the plan is left alone.
func TestApplySendsOnlyChanges(t *testing.T) {
	parallel(t)
	a := apiservertest.New(t)
	become(t, a)
	var mu sync.Mutex
	var sent []string
	var before func(name string) (passes bool)
	proxied(t, a, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		mu.Lock()
		defer mu.Unlock()
		if name := path.Base(r.URL.Path); r.Method == http.MethodPut {
			if before != nil && !before(name) {
				http.Error(w, "the controller is gone", http.StatusBadGateway)
				return
			}
			sent = append(sent, name)
		}
		next.ServeHTTP(w, r)
	})
	apply := func(file string, hook func(string) bool, want string) said {
		t.Helper()
		mu.Lock()
		sent, before = nil, hook
		mu.Unlock()
		result := ciao(t, "apply", "-f", file)
		mu.Lock()
		defer mu.Unlock()
		if got := fmt.Sprint(sent); got != want {
			t.Fatalf("it sent %s, want %s: %s", got, want, result.err)
		}
		return result
	}
	if s := apply(edited(t), func(name string) bool { return name != "api" }, "[web]"); !strings.Contains(s.err, "stopped after 1 change") {
		t.Errorf("an interrupted apply says %q", s.err)
	}
	apply(edited(t), nil, "[api report]")
	apply(edited(t), nil, "[]")
	other := a.Client(a.Tenant(apiservertest.Blue))
	overtaken := apply(edited(t, "count: 2", "count: 3"), func(name string) bool {
		_, err := other.ScaleService(t.Context(), name, api.ScaleService{Count: 5})
		return err == nil
	}, "[api]")
	if count := works(t, "show", "service", "api", "-f", "{{.count}}"); overtaken.code != 4 || count != "5\n" {
		t.Errorf("an overtaken apply exits with %d, and leaves the count %s", overtaken.code, count)
	}
}
