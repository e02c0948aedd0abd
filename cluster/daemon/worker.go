package daemon

import (
	"path/filepath"

	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/cluster/node/data/restic"
	"github.com/ciaocloud/ciao/cluster/node/data/sandbox"
	"github.com/ciaocloud/ciao/cluster/node/data/worker"
	"github.com/ciaocloud/ciao/cluster/node/launcher"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/cluster/node/storage/local"
)

// worker assembles the node's runner of data tasks.
func (n node) worker(volumes *local.Driver, disks storage.Driver) (*worker.Worker, error) {
	box, err := sandbox.Open(filepath.Join(n.Config.Launcher.Directory, "sandbox"), network.NodeNamespace(n.Config.Name, n.id))
	if err != nil {
		return nil, err
	}
	backups, err := n.restic(box, volumes)
	if err != nil {
		return nil, err
	}
	return worker.New(worker.Config{
		Restic:    backups,
		Instances: launcher.InstancesDirectory(n.Config.Launcher.Directory),
		Volumes:   volumes,
		Trash:     n.trash,
		Ceph:      disks,
		TimeScale: n.Config.TimeScale,
		Logger:    n.logger,
	}), nil
}

func (n node) restic(box *sandbox.Sandbox, volumes *local.Driver) (*restic.Runner, error) {
	reach, err := outboundNetwork(n.Config.Network)
	if err != nil {
		return nil, err
	}
	// A full disk must not keep the launcher from starting. The runner creates the directory again.
	caches, _ := volumes.Area(worker.CacheArea)
	return restic.New(restic.Config{Sandbox: box, Directory: caches, Network: reach, TimeScale: n.Config.TimeScale}), nil
}
