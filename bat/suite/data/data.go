// Package data tests snapshots, backups, undelete, resizing and moves.
package data

import (
	"context"
	"fmt"
	"time"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/cluster"
)

// testTime allows for an emulated guest to boot three times on a busy machine.
const testTime = 5 * time.Minute

var kinds = []struct {
	cluster.Kind
	title, data string
}{
	{cluster.KindContainer, "Container", "a container's volume"},
	{cluster.KindProcess, "Process", "a process's volume"},
	{cluster.KindVM, "VM", "a VM's root disk and volume"},
}

// forEachKind instantiates tests that perKind has described.
func forEachKind(templates ...bat.Test) (tests []bat.Test) {
	for _, kind := range kinds {
		for _, test := range templates {
			test.Name, test.Summary, test.Kind = test.Name+kind.title, fmt.Sprintf(test.Summary, kind.data), kind.Kind
			test.AnyStorage = kind.Kind != cluster.KindVM
			tests = append(tests, test)
		}
	}
	return tests
}

// Suite lists the tests.
func Suite() bat.Suite {
	suite := bat.Suite{Name: "data", Summary: "snapshots, backups, undeleting and resizing"}
	suite.Tests = forEachKind(snapshotTest, backupTest, undeleteTest, resizeTest)
	suite.Tests = append(suite.Tests, bat.Test{
		Name:        "Tenants",
		Summary:     "A tenant cannot read, restore or undelete another tenant's data.",
		Description: "One tenant has a snapshot, a backup and a deleted volume. Another lists them, and tries to show, restore and delete each by name and by id.",
		Expected:    "The lists are empty, and each attempt returns not found. The owner still has all three.",
		Timeout:     testTime,
		Run:         tenants,
	})
	return suite
}

// perKind describes a test that runs once for each kind. The %s in its summary is the kind's data.
func perKind(name string, run func(context.Context, *bat.T), summary, description, expected string) bat.Test {
	return bat.Test{Name: name, Summary: summary, Description: description, Expected: expected, Timeout: testTime, Run: run}
}
