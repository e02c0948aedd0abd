package singlevm

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/containerd/errdefs"
	"golang.org/x/sync/errgroup"

	"github.com/ciaocloud/ciao/bat/outside"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/install"
	"github.com/ciaocloud/ciao/cluster/network/kernel"
	"github.com/ciaocloud/ciao/cluster/network/netns"
	"github.com/ciaocloud/ciao/cluster/node/data/sandbox"
	"github.com/ciaocloud/ciao/cluster/node/driver/container"
	"github.com/ciaocloud/ciao/cluster/node/driver/container/netplugin"
	"github.com/ciaocloud/ciao/cluster/node/launcher"
)

// engineTimeout bounds cleanup's question to an engine that may be dead.
const engineTimeout = 5 * time.Second

// callLimit bounds work on all containers of a node.
const callLimit = 30 * time.Second

// Cleanup removes everything that a complete or interrupted setup made. A failed step does not stop
// the others. The directory goes last, and only after success, because it says what there is.
func (s *Setup) Cleanup(ctx context.Context) error {
	unlock, err := s.lock(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	var problems []error
	for _, one := range append(s.cephStep("instances and their mounts in Ceph", s.removeCephUsers), []step{
		{"daemons and everything that they started", s.removeDaemons},
		{"containers, engine networks and the image", s.removeContainers},
		{"processes of instances", s.removeProcesses},
		{"sockets of network plugins", removeSockets},
		{"network namespaces", s.removeNamespaces},
		{"egress: firewall and routing settings", s.firewall.Remove},
		{"underlay", s.removeUnderlay},
	}...) {
		problems = append(problems, s.steps(ctx, []step{one}))
	}
	if err := errors.Join(problems...); err != nil {
		return err
	}
	return s.steps(ctx, []step{{"files in " + s.layout.Root, s.removeFiles}})
}

// identified returns the nodes that have a certificate, by their ids.
func (s *Setup) identified() (map[string]Node, error) {
	all, err := s.nodes()
	if err != nil {
		return nil, err
	}
	nodes := make(map[string]Node)
	for _, n := range all {
		id, err := n.ID()
		if err != nil {
			return nil, err
		}
		if id != "" {
			nodes[id] = n
		}
	}
	return nodes, nil
}

// eachNode calls do for all identified nodes at the same time.
func (s *Setup) eachNode(do func(id string, n Node) error) error {
	nodes, err := s.identified()
	if err != nil {
		return err
	}
	var group errgroup.Group
	for id, n := range nodes {
		group.Go(func() error { return do(id, n) })
	}
	return group.Wait()
}

// removeContainers removes the cluster's containers and networks from the engine.
func (s *Setup) removeContainers(ctx context.Context) error {
	nodes, err := s.identified()
	if err != nil || len(nodes) == 0 {
		return err
	}
	asking, cancel := context.WithTimeout(ctx, engineTimeout)
	defer cancel()
	if _, err := s.engine.Ping(asking); err != nil {
		return fmt.Errorf("%w: the Docker Engine does not answer (%w), so its containers and networks stay: start it and run `%s` again", cluster.ErrUnavailable, err,
			s.layout.command("cleanup"))
	}
	if err := s.eachNode(func(id string, n Node) error { return s.cleanNode(ctx, id, n) }); err != nil {
		return err
	}
	return s.removeImage(ctx)
}

// removeProcesses removes the nodes' processes and VMs, and then their mounts of volumes in Ceph.
func (s *Setup) removeProcesses(ctx context.Context) error {
	return errors.Join(sandbox.Release(ctx, sandbox.ControllerMark(ClusterName)), s.eachNode(func(id string, n Node) error {
		return errors.Join(s.remains(id, n).Instances(ctx), s.remains(id, n).Volumes(ctx))
	}))
}

// remains are what a node's launcher has made.
func (s *Setup) remains(id string, n Node) install.Remains {
	return install.Remains{Cluster: ClusterName, Node: id, Directory: n.Directory(), Underlay: UnderlayBridge, Engine: s.engine.DaemonHost()}
}

// cleanNode removes a node's containers and networks.
func (s *Setup) cleanNode(ctx context.Context, id string, n Node) error {
	return s.remains(id, n).Containers(ctx, func(containers *container.Driver) error {
		return s.awaitPendingCreates(ctx, containers, launcher.InstancesDirectory(n.Directory()))
	})
}

// awaitPendingCreates waits until the engine has created what a killed launcher asked for, so that
// it can be removed.
func (s *Setup) awaitPendingCreates(ctx context.Context, containers *container.Driver, directory string) error {
	if _, err := s.engine.ImageInspect(ctx, BusyboxImage); err != nil {
		if errdefs.IsNotFound(err) {
			return nil // setup did not come to the launcher
		}
		return fmt.Errorf("look for the image %s: %w", BusyboxImage, err)
	}
	entries, err := os.ReadDir(directory)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("list the launcher's instances: %w", err)
	}
	var instances []string
	for _, entry := range entries {
		if cluster.ValidID(entry.Name()) && !exists(filepath.Join(directory, entry.Name(), "concentrator")) {
			instances = append(instances, entry.Name())
		}
	}
	return containers.AwaitPendingCreates(ctx, BusyboxImage, instances)
}

// removeSockets removes the sockets and hooks by which the engine calls launchers, also those of
// nodes without a certificate. The engine would wait for an answer whenever it looks for plugins.
func removeSockets(context.Context) error {
	names, err := filepath.Glob(filepath.Join(netplugin.DefaultDirectory, "ciao-"+ClusterName+"-*.sock"))
	problems := []error{err}
	for _, name := range names {
		problems = append(problems, os.RemoveAll(name)) // or it has gone
	}
	for _, hook := range netplugin.Hooks(ClusterName) {
		problems = append(problems, hook.Remove())
	}
	return errors.Join(problems...)
}

// removeNamespaces removes the networks of the nodes and of their CNCIs.
func (s *Setup) removeNamespaces(ctx context.Context) error {
	problems := []error{s.eachNode(func(id string, n Node) error { return s.remains(id, n).Networks(ctx) })}
	names, err := filepath.Glob(netns.Path("ciao-" + ClusterName + "-*"))
	problems = append(problems, err, outside.Remove()) // which a killed verify leaves
	for _, name := range names {                       // of a node whose certificate is gone
		problems = append(problems, netns.Remove(strings.TrimPrefix(name, netns.Directory+"/")))
	}
	return errors.Join(problems...)
}

// spacesOf are the namespaces of a node's CNCIs.
func spacesOf(node string) *kernel.Spaces {
	return install.Remains{Cluster: ClusterName, Node: node, Underlay: UnderlayBridge}.Spaces()
}

// removeFiles removes the directory, and its parent if that is empty then. Places where something
// is mounted are emptied and stay.
func (s *Setup) removeFiles(context.Context) error {
	if err := os.RemoveAll(s.layout.Root); err != nil {
		if !errors.Is(err, syscall.EBUSY) || !isEmptied(s.layout.Root) {
			return fmt.Errorf("remove %s: %w", s.layout.Root, err)
		}
		s.progress.say("! %s is left, empty: something is mounted there", s.layout.Root)
	}
	if s.layout.Root == DefaultDirectory {
		_ = os.Remove(filepath.Dir(DefaultDirectory)) // it fails when something else lives there
	}
	return nil
}

// isEmptied reports whether a tree has directories alone.
func isEmptied(root string) bool {
	err := filepath.WalkDir(root, func(_ string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			err = fs.ErrExist
		}
		return err
	})
	return err == nil
}
