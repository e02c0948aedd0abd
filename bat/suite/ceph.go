package suite

import (
	"slices"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/bat/suite/data"
	"github.com/ciaocloud/ciao/bat/suite/volume"
	"github.com/ciaocloud/ciao/cluster"
)

// ceph repeats the tests of local volumes that depend on the storage.
func ceph() bat.Suite {
	suite := bat.Suite{Name: "ceph", Summary: "volumes of containers and processes in Ceph", Tests: []bat.Test{volume.HardLimit()}}
	for _, test := range slices.Concat(volume.Suite().Tests, data.Suite().Tests) {
		if test.AnyStorage {
			suite.Tests = append(suite.Tests, test)
		}
	}
	for _, test := range data.Moves().Tests {
		if test.AnyStorage {
			test.Name = "Move" + test.Name
			suite.Tests = append(suite.Tests, test)
		}
	}
	for i := range suite.Tests {
		suite.Tests[i].Storage = cluster.StorageCeph
	}
	return suite
}
