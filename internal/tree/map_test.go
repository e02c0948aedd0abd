package tree_test

import (
	"fmt"
	"path"
	"regexp"
	"strings"
	"testing"
)

// subjects are the sections of the package map. Patterns are relative to the folder.
var subjects = []struct{ title, folder, patterns string }{
	{"Shared types, the API client and configuration", "cluster", ". api client/… config/… stream"},
	{"Command line and deployments", "cluster", "cli/… deploy/…"},
	{"Web UI", "cluster/web", "…"},
	{"Controller: core", "cluster/controller", "apiserver leader loop reconciler/… state/… usecase"},
	{"Controller: store", "cluster/controller", "blob/… store/…"},
	{"Controller: applications", "cluster/controller/apps", "…"},
	{"Controller: network and ingress", "cluster/controller/net", "…"},
	{"Controller: copies of data", "cluster/controller/data", "…"},
	{"Controller: node maintenance and failure", "cluster/controller/nodes", "…"},
	{"Controller: status and queries", "cluster/controller/status", "…"},
	{"Controller: users and replication", "cluster/controller", "auth/… ha/…"},
	{"Scheduler and protocol", "", "cluster/scheduler/… ssntp/…"},
	{"Nodes", "cluster/node", "…"},
	{"Network and ingress", "cluster", "ingress/… network/…"},
	{"Edge", "cluster/edge", "…"},
	{"Daemons and installation", "", "cluster/daemon/… cluster/install/… templates workloads"},
	{"Shared by the parts of the cluster", "cluster/internal", "…"},
	{"Development VMs", "ccloudvm", "…"},
	{"Test clusters and acceptance tests", "", "bat/… singlevm/…"},
	{"Libraries and repository checks", "internal", "…"},
}

// TestPackageMap checks that the map has the first sentence of each package's comment.
func TestPackageMap(t *testing.T) {
	opening := regexp.MustCompile(`^(Package|Command) \S+ `)
	rows := make([]string, len(subjects))
	for _, line := range goList(t, "{{.ImportPath}} {{.Doc}}", "-find", "./...") {
		name, summary, _ := strings.Cut(local(line), " ")
		if testSupport(name) || strings.Contains(name, "/cmd/") || strings.HasPrefix(name, "bat/suite/") {
			continue
		}
		switch at := subjectOf(name); {
		case at < 0:
			t.Errorf("%s is not on the map: add it to a subject in this file", name)
		case !opening.MatchString(summary):
			t.Errorf("%s has no package comment", name)
		default:
			rows[at] += fmt.Sprintf("| `%s` | %s |\n", name, strings.TrimSuffix(opening.ReplaceAllString(summary, ""), "."))
		}
	}
	var text strings.Builder
	for at, s := range subjects {
		fmt.Fprintf(&text, "### %s\n\n| package | purpose |\n|---|---|\n%s\n", s.title, rows[at])
	}
	checkGenerated(t, "packages", text.String())
}

// subjectOf returns the index of a package's subject, or -1.
func subjectOf(name string) int {
	for at, s := range subjects {
		for pattern := range strings.FieldsSeq(s.patterns) {
			if matches(path.Join(s.folder, pattern), name) {
				return at
			}
		}
	}
	return -1
}
