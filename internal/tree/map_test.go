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
	{"Shared types and configuration", "cluster", ". config/… ipam metrics outbound quota schedule volumename"},
	{"Clients", "cluster", "cli/… client/… compose/… deploy/… imageupload nouns"},
	{"Web UI", "cluster", "web/…"},
	{"API", "cluster", "access api apiserver/… filecopy stream"},
	{"Controller: core", "cluster/controller", ". command leader loop reconciler state"},
	{"Controller: applications", "cluster/controller", "grant job plan resize secret service"},
	{"Controller: network and ingress", "cluster/controller", "acme balance route/… securitygroup"},
	{"Controller: copies of data", "cluster/controller", "backup clusterbackup deletion restore snapshot subject"},
	{"Controller: node maintenance and failure", "cluster/controller", "failover move/… recovery replacement"},
	{"Controller: status and queries", "cluster/controller", "attention catalog explain history notify/… survey survival"},
	{"Controller: users", "cluster/controller", "audit user"},
	{"Controller: replication and its store", "cluster/controller", "election members/… rotation storeguard volatile"},
	{"Store", "cluster", "backupfile blob/… store/…"},
	{"Scheduler and protocol", "", "cluster/payload cluster/scheduler/… ssntp/…"},
	{"Nodes: instances", "cluster", "driver/… health imagearchive imagecache launcher/…"},
	{"Nodes: network and ingress", "cluster", "cnci ingress/… network/…"},
	{"Nodes: data", "cluster", "data/… storage/…"},
	{"Edge", "cluster", "edge/…"},
	{"Installation", "", "cluster/daemon/… cluster/install/… templates workloads"},
	{"Development VMs", "ccloudvm", "…"},
	{"Test clusters and acceptance tests", "", "bat/… cluster/simulation/… singlevm/…"},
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
