package singlevm

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/containerd/errdefs"
	engine "github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/install"
	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/cluster/network/firewall"
	"github.com/ciaocloud/ciao/cluster/network/netns"
	"github.com/ciaocloud/ciao/cluster/node/driver/container"
	"github.com/ciaocloud/ciao/cluster/node/launcher"
)

// fault is a failure that an operator simulates on a node.
type fault string

// Faults of a node.
const (
	stopped fault = "stopped" // as if unplugged: nothing of it runs
	// nothing of it runs on, as if its processors had stopped
	frozen      fault = "frozen"
	partitioned fault = "partitioned" // it runs, and no packet leaves or enters it by the underlay

	partitionedCeph fault = "partitioned from Ceph"
	partitionedBoth fault = "partitioned from the cluster and Ceph"
)

func (n Node) faultFile() string { return filepath.Join(n.home(), "fault") }

// fault returns the node's fault, or "" for a healthy one. Break records it before it acts, and
// Heal forgets it after it has acted.
func (n Node) fault() fault {
	text, err := os.ReadFile(n.faultFile())
	if err != nil {
		return ""
	}
	return fault(strings.TrimSpace(string(text)))
}

// Break simulates a fault on a node. The same call again completes an interrupted one.
func (s *Setup) Break(ctx context.Context, number int, wanted fault) error {
	n, id, unlock, err := s.lockNode(ctx, number)
	if err != nil {
		return err
	}
	defer unlock()
	if err := s.guardMemoryStore(ctx, false); err != nil {
		return err
	}
	if have := n.fault(); have != "" && have != wanted {
		return fmt.Errorf("%w: node %d is %s; run `%s` first", cluster.ErrConflict, number, have, s.layout.command("node heal %d", number))
	}
	if id == "" {
		return fmt.Errorf("%w: node %d has not joined yet; `%s` completes it", cluster.ErrConflict, number, s.layout.command("setup"))
	}
	if (wanted == partitionedCeph || wanted == partitionedBoth) && !s.layout.Ceph().Created() {
		return fmt.Errorf("%w: this cluster has no Ceph of its own; `%s` starts one", cluster.ErrConflict, s.layout.command("setup --ceph"))
	}
	if err := replaceFile(n.faultFile(), []byte(wanted+"\n"), 0o644); err != nil {
		return err
	}
	switch wanted {
	case stopped:
		return s.stopNode(ctx, n, id)
	case frozen:
		return s.freezeNode(ctx, n, id)
	case partitionedCeph:
		return n.partitionCeph()
	case partitionedBoth:
		return errors.Join(n.partitionCeph(), partition(ctx, id))
	default:
		return partition(ctx, id)
	}
}

// Heal undoes every fault of a node.
func (s *Setup) Heal(ctx context.Context, number int) error {
	n, _, unlock, err := s.lockNode(ctx, number)
	if err != nil {
		return err
	}
	defer unlock()
	if n.fault() == "" {
		return fmt.Errorf("%w: node %d has no fault to heal; `%s` shows the faults", cluster.ErrConflict, number, s.layout.command("node list"))
	}
	if err := s.guardMemoryStore(ctx, false); err != nil {
		return err
	}
	if err := s.healNode(ctx, n); err != nil {
		return err
	}
	return s.startDaemons(ctx)
}

// healAll heals all nodes, because setup brings the whole cluster up.
func (s *Setup) healAll(ctx context.Context) error {
	all, err := s.nodes()
	if err != nil {
		return err
	}
	var problems []error
	for _, n := range all {
		if n.fault() != "" {
			problems = append(problems, s.healNode(ctx, n))
		}
	}
	return errors.Join(problems...)
}

// healNode undoes all faults, because a killed command may have left several. The launcher of a
// stopped node starts with the daemons.
func (s *Setup) healNode(ctx context.Context, n Node) error {
	id, err := n.ID()
	if err != nil {
		return err
	}
	err = errors.Join(join(ctx, id), n.joinCeph(), s.remains(id, n).SignalMappers(unix.SIGCONT),
		s.containersOf(ctx, id, s.engine.ContainerUnpause, engine.StatePaused), s.signalNode(ctx, n, id, unix.SIGCONT))
	if err == nil {
		err = os.RemoveAll(n.faultFile())
	}
	if err != nil {
		return fmt.Errorf("heal node %d: %w", n.Number, err)
	}
	return nil
}

// stopNode disconnects the node first, because a machine that loses its power says no goodbye. Its
// mappers die before its instances, so that nothing is flushed to Ceph.
func (s *Setup) stopNode(ctx context.Context, n Node, id string) error {
	if err := errors.Join(partition(ctx, id), s.remains(id, n).SignalMappers(unix.SIGKILL)); err != nil {
		return err
	}
	// A controller would resign, and hand over its part in the store.
	if err := s.signalDaemons(ctx, n.failing()[1:], unix.SIGKILL); err != nil {
		return err
	}
	return s.haltNode(ctx, n, id)
}

// haltNode ends everything of a node that is marked as stopped. Its network and processes go, as
// they would with the machine's memory. Its containers are killed, and keep their files.
func (s *Setup) haltNode(ctx context.Context, n Node, id string) error {
	if err := s.startDaemons(ctx); err != nil { // all but this one
		return err
	}
	// The launcher may have started a mapper just before it ended.
	if err := errors.Join(s.remains(id, n).SignalMappers(unix.SIGKILL), n.joinCeph()); err != nil {
		return err
	}
	if err := launcher.SimulateReboot(n.Directory()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	remains := s.remains(id, n)
	err := remains.AsPlugin(ctx, func() error {
		kill := func(ctx context.Context, container string) error {
			return s.engine.ContainerKill(ctx, container, "KILL") // it returns when the container has ended
		}
		return s.containersOf(ctx, id, kill, engine.StateRunning, engine.StatePaused)
	})
	crash := func(c install.Carriers) error { return c.Crash(ctx) }
	return errors.Join(err, remains.Carriers(crash), remains.Volumes(ctx), remains.Secrets(), remains.Networks(ctx))
}

// freezeNode cuts the node off first, because its kernel runs on and would answer. The launcher
// stops before the rest, which it would report. The mappers stop last, because a container that
// waits for I/O cannot be paused.
func (s *Setup) freezeNode(ctx context.Context, n Node, id string) error {
	return errors.Join(
		partition(ctx, id),
		s.signalNode(ctx, n, id, unix.SIGSTOP),
		s.containersOf(ctx, id, s.engine.ContainerPause, engine.StateRunning),
		s.remains(id, n).SignalMappers(unix.SIGSTOP))
}

// signalDaemons signals those of the named daemons that run.
func (s *Setup) signalDaemons(ctx context.Context, names []string, number unix.Signal) error {
	if len(names) == 0 {
		return nil
	}
	daemons, err := s.supervisor.Status(ctx)
	problems := []error{err}
	for _, daemon := range daemons {
		if !slices.Contains(names, daemon.Name) || daemon.PID == 0 {
			continue
		}
		if err := syscall.Kill(daemon.PID, number); err != nil && !errors.Is(err, syscall.ESRCH) {
			problems = append(problems, fmt.Errorf("signal %s: %w", daemon.Name, err))
		}
	}
	return errors.Join(problems...)
}

// signalNode signals the node's daemons, its processes and everything in its CNCIs.
func (s *Setup) signalNode(ctx context.Context, n Node, id string, number unix.Signal) error {
	problems := []error{s.signalDaemons(ctx, n.failing(), number)}
	problems = append(problems, s.remains(id, n).Carriers(func(c install.Carriers) error { return c.Signal(number) }))
	spaces := spacesOf(id)
	instances, err := spaces.List(ctx)
	problems = append(problems, err)
	for _, instance := range instances {
		problems = append(problems, spaces.Signal(instance, number))
	}
	return errors.Join(problems...)
}

// containersOf calls do for each container of a node that is in one of the states. It ignores those
// that vanish meanwhile, or are already as wanted.
func (s *Setup) containersOf(ctx context.Context, id string, do func(ctx context.Context, container string) error, states ...engine.ContainerState) error {
	ctx, cancel := context.WithTimeout(ctx, callLimit)
	defer cancel()
	found, err := s.engine.ContainerList(ctx, engine.ListOptions{All: true, Filters: filters.NewArgs(
		filters.Arg("label", container.LabelCluster+"="+ClusterName), filters.Arg("label", container.LabelNode+"="+id))})
	if err != nil {
		return fmt.Errorf("list the containers of node %s: %w", id, err)
	}
	var group errgroup.Group
	for _, one := range found {
		if !slices.Contains(states, one.State) {
			continue
		}
		group.Go(func() error {
			if err := do(ctx, one.ID); err != nil && !errdefs.IsNotFound(err) && !errdefs.IsConflict(err) {
				return fmt.Errorf("container %s of node %s: %w", one.ID, id, err)
			}
			return nil
		})
	}
	return group.Wait()
}

// partitionTable is a table beside the node's own filter, so that repairs of the node's network
// leave it alone.
var partitionTable = network.Table{
	ID: network.TableID{Family: "ip", Name: "ciao_partition"},
	Chains: []network.Chain{
		{Name: "prerouting", Type: "filter", Hook: "prerouting", Priority: -400, Policy: "accept", Rules: []network.Rule{
			{Name: "in", Text: fmt.Sprintf(`iifname "%s" counter drop`, network.Underlay)},
		}},
		{Name: "postrouting", Type: "filter", Hook: "postrouting", Priority: -400, Policy: "accept", Rules: []network.Rule{
			{Name: "out", Text: fmt.Sprintf(`oifname "%s" counter drop`, network.Underlay)},
		}},
	},
}

// partition drops every packet of the node and of its CNCIs.
func partition(ctx context.Context, id string) error {
	return changeTables(ctx, id, network.TableChange{Table: partitionTable, Replace: true})
}

// join undoes partition.
func join(ctx context.Context, id string) error {
	return changeTables(ctx, id, network.TableChange{Table: partitionTable, Remove: true})
}

// changeTables changes a table in the namespaces of a node and its CNCIs.
func changeTables(ctx context.Context, id string, change network.TableChange) error {
	spaces := spacesOf(id)
	instances, err := spaces.List(ctx)
	problems := []error{err}
	paths := []string{netns.Path(network.NodeNamespace(ClusterName, id))}
	for _, instance := range instances {
		paths = append(paths, spaces.Path(instance))
	}
	for _, path := range paths {
		problems = append(problems, changeTable(path, change))
	}
	return errors.Join(problems...)
}

func changeTable(path string, change network.TableChange) error {
	namespace, err := netns.Open(path)
	// a namespace that is being removed first stops being one, and then vanishes
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, cluster.ErrConflict) {
		return nil
	}
	if err != nil {
		return err
	}
	defer namespace.Close()
	return onTables(namespace, func(tables *firewall.Tables) error {
		if change.Remove {
			have, err := tables.Read(change.Table.ID.Name)
			if err != nil || len(have) == 0 {
				return err
			}
		}
		return tables.Change([]network.TableChange{change})
	})
}

// onTables works on the firewall's tables in a namespace.
func onTables(namespace *os.File, do func(*firewall.Tables) error) error {
	tables, err := firewall.OpenTables(int(namespace.Fd()))
	if err != nil {
		return err
	}
	defer tables.Close()
	return do(tables)
}
