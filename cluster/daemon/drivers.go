package daemon

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/container"
	"github.com/ciaocloud/ciao/cluster/node/driver/container/netplugin"
	"github.com/ciaocloud/ciao/cluster/node/driver/process"
	"github.com/ciaocloud/ciao/cluster/node/driver/vm"
	"github.com/ciaocloud/ciao/cluster/node/launcher"
	"github.com/ciaocloud/ciao/ssntp"
)

// drivers makes the drivers of what the node runs, and the parts that run beside the launcher for
// them.
func (n node) drivers(roles ssntp.Role) (drivers []driver.Driver, parts []part, err error) {
	if roles&ssntp.RoleAgent != 0 {
		if drivers, parts, err = n.tenantsDrivers(); err != nil {
			return nil, nil, err
		}
	}
	if roles&ssntp.RoleNetAgent != 0 {
		cncis, err := n.cncis()
		if err != nil {
			return nil, nil, err
		}
		drivers = append(drivers, cncis)
	}
	return drivers, parts, nil
}

// tenantsDrivers makes the drivers of the kinds that the cluster file names. Where it names none, a
// kind that the machine lacks programs for is left out.
func (n node) tenantsDrivers() (drivers []driver.Driver, parts []part, err error) {
	makers := map[cluster.Kind]func() (driver.Driver, part, error){
		cluster.KindContainer: n.containers, cluster.KindProcess: n.processes, cluster.KindVM: n.machines,
	}
	for _, kind := range []cluster.Kind{cluster.KindContainer, cluster.KindProcess, cluster.KindVM} {
		named := slices.Contains(n.Config.Launcher.Kinds, string(kind))
		if !named && len(n.Config.Launcher.Kinds) > 0 {
			continue
		}
		made, beside, err := makers[kind]()
		if errors.Is(err, cluster.ErrNotFound) && !named {
			n.logger.Info("this node does not run a kind of instances", "kind", kind, "reason", err)
			continue
		}
		if errors.Is(err, cluster.ErrNotFound) {
			return nil, nil, fmt.Errorf("launcher.kinds in the cluster file has %s, which this node cannot run; fix that, or remove it from the list: %w", kind, err)
		}
		if err != nil {
			return nil, nil, fmt.Errorf("instances of kind %s: %w", kind, err)
		}
		drivers = append(drivers, made)
		if beside != nil {
			parts = append(parts, beside)
		}
	}
	return drivers, parts, nil
}

// containers makes the driver for containers; beside it runs the network plugin that the engine
// calls for them.
func (n node) containers() (driver.Driver, part, error) {
	plugin, err := netplugin.Listen(netplugin.Config{Cluster: n.Config.Name, Node: n.id, Log: n.logger})
	if err != nil {
		return nil, nil, err
	}
	settings := container.Config{
		Cluster: n.Config.Name, Node: n.id, Host: n.Config.Launcher.Docker, Log: n.logger,
		PulledFile: filepath.Join(n.Config.Launcher.Directory, "pulled-images.json"),
		Reserved:   n.ownPaths(),
		// how many fewer is the launcher's to say
		Parallel: cmp.Or(n.Config.Launcher.MaxParallelStarts, launcher.DefaultMaxParallelStarts()),
	}
	if n.Config.Edge.Enabled() {
		return n.guardedContainers(settings, plugin.Run)
	}
	made, err := container.New(settings)
	return made, plugin.Run, err
}

// ownPaths returns the files and directories that ciao uses on this machine. Some may be empty.
func (n node) ownPaths() []string {
	c := n.Config
	program, _ := os.Executable() // then CNCIs cannot start either
	return append([]string{
		program, n.File, c.PKI.Directory, c.Controller.Directory, c.Scheduler.Directory, c.Edge.Directory,
		c.Launcher.Directory, c.Launcher.StorageDirectory(), c.Storage.Ceph.Configuration, c.Storage.Ceph.Keyring,
		c.Controller.Store.Key, c.Web.Key, c.Web.OIDC.ClientSecretFile,
	}, c.Launcher.Processes.Paths...) // all tenants' processes run programs from those
}

func (n node) processes() (driver.Driver, part, error) {
	made, err := process.New(process.Config{
		Instances: launcher.InstancesDirectory(n.Config.Launcher.Directory),
		Mark:      network.NodeNamespace(n.Config.Name, n.id),
		Paths:     n.Config.Launcher.Processes.Paths,
		TimeScale: n.Config.TimeScale,
		Logger:    n.logger,
	})
	return made, nil, err
}

// machines makes the driver for virtual machines; beside it runs the choice of what they run on.
func (n node) machines() (driver.Driver, part, error) {
	made, err := vm.New(vm.Config{
		Mark:      network.NodeNamespace(n.Config.Name, n.id),
		Instances: launcher.InstancesDirectory(n.Config.Launcher.Directory), Taps: n.taps, Tun: n.tun, CPUModel: n.Config.Launcher.CPUModel,
		Cache: n.Config.Launcher.Directory, TimeScale: n.Config.TimeScale, Logger: n.logger,
	})
	if err != nil {
		return nil, nil, err
	}
	return made, made.Run, nil
}

func (n node) secretStore() *launcher.SecretStore {
	return launcher.NewSecretStore(network.NodeNamespace(n.Config.Name, n.id))
}
