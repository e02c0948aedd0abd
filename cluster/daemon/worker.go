package daemon

import (
	"path/filepath"

	"github.com/ciaocloud/ciao/cluster/data/sandbox"
	"github.com/ciaocloud/ciao/cluster/data/worker"
	"github.com/ciaocloud/ciao/cluster/driver"
	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/cluster/storage"
	"github.com/ciaocloud/ciao/cluster/storage/local"
)

// worker assembles what runs a node's tasks on tenants' data.
func (n node) worker(volumes *local.Driver, disks storage.Driver, drivers []driver.Driver) (*worker.Worker, error) {
	box, err := sandbox.Open(filepath.Join(n.Config.Launcher.Directory, "sandbox"), network.NodeNamespace(n.Config.Name, n.id))
	if err != nil {
		return nil, err
	}
	return worker.New(worker.Config{
		Volumes:   volumes,
		Trash:     n.trash,
		Ceph:      disks,
		Sandbox:   box,
		Drivers:   drivers,
		TimeScale: n.Config.TimeScale,
		Logger:    n.logger,
	}), nil
}
