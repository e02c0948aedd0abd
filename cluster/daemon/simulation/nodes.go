package simulation

import (
	"context"
	"fmt"
	"net/netip"
	"path/filepath"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/simulate"
	"github.com/ciaocloud/ciao/cluster/node/launcher"
	"github.com/ciaocloud/ciao/ssntp"
)

// size is what an instance takes of its node; a CNCI takes less.
var size = cluster.Resources{CPU: cluster.VCPU / 4, MemoryMiB: cluster.DefaultMemoryMiB}

// atOnce bounds how many nodes connect at the same time, because they share one process.
const atOnce = 256

// connectNodes starts all launchers and returns when the controller knows that they are ready.
func (s *simulation) connectNodes(ctx context.Context) (err error) {
	begun, started := time.Now(), 0
	if s.nodes, err = s.startChild(ctx); err != nil {
		return err
	}
	network := s.config.networkNodes()
	groups := []nodeGroup{
		{Count: network, Slots: (s.config.subnets() + network - 1) / network, Roles: ssntp.RoleNetAgent},
		{Count: s.config.Nodes, Slots: s.config.slots(), Roles: ssntp.RoleAgent},
	}
	if s.config.Probe {
		groups = append(groups, nodeGroup{Count: 1, Slots: maxProbes, Roles: ssntp.RoleNetAgent}, nodeGroup{Count: 1, Slots: maxProbes, Roles: ssntp.RoleAgent})
	}
	for _, group := range groups {
		for left := group.Count; left > 0; left -= atOnce {
			group.First, group.Count = started, min(left, atOnce)
			// the previous part is still connecting, so that both processes have work
			if _, err := s.nodes.ask(request{Start: group}); err != nil {
				return err
			}
			if err := s.awaitNodes(ctx, started); err != nil {
				return err
			}
			started += group.Count
		}
	}
	err = s.awaitNodes(ctx, started)
	s.connected = seconds(time.Since(begun))
	return err
}

// slots is the room of a node in instances: an even share, for nodes are filled one after the
// other, and one more where failures send instances elsewhere.
func (c Config) slots() int {
	slots := (c.Instances + c.Nodes - 1) / c.Nodes
	if c.Failures > 0 {
		slots++
	}
	return slots
}

func (s *simulation) awaitNodes(ctx context.Context, count int) error {
	ctx, cancel := context.WithTimeoutCause(ctx, s.config.Patience, fmt.Errorf("%w: %d nodes did not connect", cluster.ErrTimeout, count))
	defer cancel()
	return await(ctx, func() (bool, error) {
		ready := 0
		for node := range state.Nodes.All(s.store.Latest()) {
			if node.State == cluster.NodeReady && node.Hostname != "" { // it has said what it is
				ready++
			}
		}
		return ready >= count, nil
	})
}

func (s *simulation) startNode(ctx context.Context, number, slots int, roles ssntp.Role, dial dialer) error {
	settings, err := s.link(ssntp.NewID(), roles, nil)
	if err != nil {
		return err
	}
	settings.Dial = dial
	made, err := s.newLauncher(settings, number, slots, s.underlay.next(), s.driver(ctx, roles, dial))
	if err != nil {
		return err
	}
	s.parts.Go(func() error { return made.Run(ctx) })
	return nil
}

// newLauncher makes the launcher of a node, which may have had one before.
func (s *simulation) newLauncher(settings ssntp.ClientConfig, number, slots int, underlay netip.Addr, d driver.Driver) (*launcher.Launcher, error) {
	link, err := launcher.NewLink(settings)
	if err != nil {
		return nil, err
	}
	capacity := cluster.Resources{CPU: size.CPU * cluster.CPU(slots), MemoryMiB: size.MemoryMiB * int64(slots), DiskMiB: 1 << 20}
	return launcher.New(launcher.Config{
		Link: link, Directory: filepath.Join(s.volatile, fmt.Sprint(number)), Network: &nodeNetwork{underlay},
		Drivers: []driver.Driver{d}, Hostname: fmt.Sprintf("node-%d", number),
		Capacity: capacity, Machine: func() cluster.NodeStatistics { return idleMachine(capacity) },
		TimeScale: s.config.TimeScale, Logger: s.logger,
		// Simulated instances read no secrets.
		Secrets: func(context.Context, string, string) (map[string][]byte, error) { return nil, nil },
	})
}

// idleMachine returns the statistics of a node without load. Simulated nodes report these, so that
// load-based placement does not react to the host's load.
func idleMachine(capacity cluster.Resources) cluster.NodeStatistics {
	return cluster.NodeStatistics{
		CPUs:   int((capacity.CPU + cluster.VCPU - 1) / cluster.VCPU),
		Memory: cluster.Amount{TotalMiB: capacity.MemoryMiB, AvailableMiB: capacity.MemoryMiB},
		Disk:   cluster.Amount{TotalMiB: capacity.DiskMiB, AvailableMiB: capacity.DiskMiB},
	}
}

// driver runs what a node of the role runs.
func (s *simulation) driver(ctx context.Context, roles ssntp.Role, dial dialer) driver.Driver {
	settings := simulate.Config{Seed: s.config.Seed}
	if roles == ssntp.RoleNetAgent {
		settings.Kind = cluster.KindCNCI
		directory := filepath.Join(s.volatile, "cnci")
		return &cncis{Driver: simulate.New(simulate.NewEngine(settings)), run: func(id string) (func(), error) { return s.startAgent(ctx, directory, id, dial) },
			agents: map[string]func(){}}
	}
	settings.Takes = map[simulate.Step]simulate.Range{simulate.Start: {Min: s.config.StartDelay.Min, Max: s.config.StartDelay.Max}}
	if s.config.Failures > 0 {
		settings.Failures = []simulate.Failure{{Step: simulate.Start, Err: cluster.ErrNoCapacity, Share: s.config.Failures}}
	}
	return simulate.New(simulate.NewEngine(settings))
}
