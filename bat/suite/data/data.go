// Package data tests snapshots, backups, undelete and resizing.
package data

import (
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

// Suite lists the tests.
func Suite() bat.Suite {
	suite := bat.Suite{Name: "data", Summary: "snapshots, backups, undeleting and resizing"}
	for _, kind := range kinds {
		for _, test := range testsOf(kind.data) {
			test.Name, test.Kind, test.Timeout = test.Name+kind.title, kind.Kind, testTime
			suite.Tests = append(suite.Tests, test)
		}
	}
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

func testsOf(data string) []bat.Test {
	return []bat.Test{
		{
			Name:        "Snapshot",
			Summary:     "A snapshot of " + data + " is taken while it runs, and can be rolled back to.",
			Description: "Takes a snapshot between two writes, and rolls back. Then creates an instance from the snapshot that the rollback has kept.",
			Expected:    "The snapshot restarts nothing. The instance keeps its address and has the first write, and the new one has the second.",
			Run:         snapshot,
		},
		{
			Name:        "Backup",
			Summary:     "A backup of " + data + " outlives its original.",
			Description: "Backs up to a directory between two writes, and rolls back. Then purges the instance and its volume, and creates them from the backup.",
			Expected:    "Both times the instance has the first write.",
			Run:         backup,
		},
		{
			Name:        "Undelete",
			Summary:     "The deletion of " + data + " can be undone.",
			Description: "Deletes an instance and its volume, and undeletes them. Then deletes both with --purge.",
			Expected:    "The quota is free at once, and the data comes back. Purged data is not found.",
			Run:         undelete,
		},
		{
			Name:        "Resize",
			Summary:     "Memory and " + data + " grow, and keep their data.",
			Description: "Grows the volume, a VM's root disk and the memory of a running instance, and tries to shrink the volume.",
			Expected:    "The instance sees the new sizes, and only a VM's memory needs a restart. The quota counts them. Shrinking is refused.",
			Run:         resize,
		},
	}
}
