package hostcli

import (
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// StoreSchema returns the schema of a controller's store. Package cli gets it from here, so that a
// change to the tables does not recompile that package.
func (Commands) StoreSchema() store.Schema { return state.Schema() }
