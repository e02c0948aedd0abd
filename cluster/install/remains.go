package install

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"sync"
	"syscall"

	"golang.org/x/sync/errgroup"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/cluster/network/kernel"
	"github.com/ciaocloud/ciao/cluster/node/data/sandbox"
	"github.com/ciaocloud/ciao/cluster/node/driver/container"
	"github.com/ciaocloud/ciao/cluster/node/driver/container/netplugin"
	"github.com/ciaocloud/ciao/cluster/node/driver/process"
	"github.com/ciaocloud/ciao/cluster/node/driver/vm"
	"github.com/ciaocloud/ciao/cluster/node/launcher"
	"github.com/ciaocloud/ciao/cluster/node/storage/ceph"
)

// Remains are what a launcher has made on a machine. They are found by their marks, also after a
// crash. Its methods must be called while the launcher does not run.
type Remains struct {
	Cluster   string // its name
	Node      string // id
	Directory string // of the launcher
	Underlay  string // the machine's link to the underlay
	Engine    string // address of the Docker Engine
	Machine   bool   // the node uses the machine's own address
	Shared    bool   // and so do its CNCIs
}

// Carriers are instances that run outside the engine: processes and virtual machines.
type Carriers interface {
	Clean(ctx context.Context) error
	Crash(ctx context.Context) error
	Signal(signal syscall.Signal) error
	Trace(id string) bool
}

// Carriers calls do for the node's processes and for its virtual machines. It skips a kind whose
// programs are not installed.
func (r Remains) Carriers(do func(Carriers) error) error {
	directory, mark := launcher.InstancesDirectory(r.Directory), network.NodeNamespace(r.Cluster, r.Node)
	processes, noProcesses := process.New(process.Config{Instances: directory, Mark: mark})
	machines, noMachines := vm.New(vm.Config{Instances: directory, Mark: mark, Taps: NoTaps{}})
	var problems []error
	for _, kind := range []struct {
		Carriers
		missing error
	}{{processes, noProcesses}, {machines, noMachines}} {
		switch {
		case errors.Is(kind.missing, cluster.ErrNotFound):
		case kind.missing != nil:
			problems = append(problems, kind.missing)
		default:
			problems = append(problems, do(kind.Carriers))
		}
	}
	return errors.Join(problems...)
}

// NoTaps serves a driver of virtual machines that starts none.
type NoTaps struct{}

// OpenTap implements vm.Taps.
func (NoTaps) OpenTap(context.Context, string) (*os.File, error) { return nil, cluster.ErrUnavailable }

// Containers removes the node's containers and networks from the engine. before, which may be nil,
// is called first, while the engine can create what a killed launcher has asked it for.
func (r Remains) Containers(ctx context.Context, before func(*container.Driver) error) error {
	containers, err := container.New(container.Config{Cluster: r.Cluster, Node: r.Node, Host: r.Engine, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		return err
	}
	defer containers.Close()
	return r.AsPlugin(ctx, func() error {
		if before != nil {
			if err := before(containers); err != nil {
				return err
			}
		}
		return containers.Clean(ctx)
	})
}

// AsPlugin answers for the node's network plugin while it calls do. The engine calls the plugin for
// each container and would wait for an answer.
func (r Remains) AsPlugin(ctx context.Context, do func() error) error {
	plugin, err := netplugin.Listen(netplugin.Config{Cluster: r.Cluster, Node: r.Node})
	if err != nil {
		return err
	}
	serving, stop := context.WithCancel(ctx)
	var running sync.WaitGroup
	// its error comes too late to matter
	running.Go(func() { _ = plugin.Run(serving) })
	defer running.Wait()
	defer stop()
	return do()
}

// Spaces are the namespaces of the node's CNCIs.
func (r Remains) Spaces() *kernel.Spaces {
	// what singlevm's nodes have leased goes with their underlay
	return kernel.NewSpaces(kernel.SpacesConfig{Cluster: r.Cluster, Node: r.Node, Parent: r.Underlay, Shared: r.Shared, Final: !r.Machine})
}

// Networks removes the networks of the node and of its CNCIs in parallel, because the kernel is
// slow at each.
func (r Remains) Networks(ctx context.Context) error {
	spaces := r.Spaces()
	node := kernel.NewNode(kernel.NodeConfig{Cluster: r.Cluster, Node: r.Node, Parent: r.Underlay, Machine: r.Machine, Final: true})
	instances, err := spaces.List(ctx)
	var group errgroup.Group
	group.Go(func() error { return errors.Join(err, node.Remove(ctx)) })
	for _, instance := range instances {
		group.Go(func() error { return spaces.Remove(ctx, instance) })
	}
	err = group.Wait()
	if r.Machine && err == nil { // tunnels that remain must stay encrypted
		err = node.Mesh(network.MeshSite{}, config.Launcher{Directory: r.Directory}.WireGuardKeyFile()).Remove(ctx)
	}
	if r.Shared {
		out := kernel.WayOutConfig{Cluster: r.Cluster, State: config.Launcher{Directory: r.Directory}.WayOutFile()}
		err = errors.Join(err, kernel.NewWayOut(out).Remove(ctx))
	}
	return err
}

// Instances removes the node's processes and virtual machines, and the secrets of all its
// instances.
func (r Remains) Instances(ctx context.Context) error {
	sandboxes := sandbox.Collect(ctx, network.NodeNamespace(r.Cluster, r.Node))
	return errors.Join(sandboxes, r.Carriers(func(c Carriers) error { return c.Clean(ctx) }), r.Secrets())
}

// Secrets removes the secrets of the node's instances, as a reboot does.
func (r Remains) Secrets() error {
	return launcher.NewSecretStore(network.NodeNamespace(r.Cluster, r.Node)).Remove()
}

// FlushVolumes flushes the node's file systems in Ceph, and aborts those that hang. Call it before
// their instances are removed.
func (r Remains) FlushVolumes(ctx context.Context) error {
	return ceph.FlushMounts(ctx, network.NodeNamespace(r.Cluster, r.Node))
}

// Volumes unmounts the node's file systems in Ceph, after their instances have ended.
func (r Remains) Volumes(ctx context.Context) error {
	return ceph.RemoveMounts(ctx, network.NodeNamespace(r.Cluster, r.Node))
}

// SignalMappers sends a signal to the processes that connect those file systems to Ceph.
func (r Remains) SignalMappers(signal syscall.Signal) error {
	return ceph.SignalMappers(network.NodeNamespace(r.Cluster, r.Node), signal)
}

// Remove removes everything but the launcher's directory.
func (r Remains) Remove(ctx context.Context) error {
	return errors.Join(
		r.FlushVolumes(ctx),
		r.Containers(ctx, nil),
		r.Instances(ctx),
		r.Volumes(ctx),
		r.Networks(ctx),
	)
}
