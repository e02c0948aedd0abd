package singlevm

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/install/supervise"
	"github.com/ciaocloud/ciao/cluster/node/storage/ceph/miniceph"
	"github.com/ciaocloud/ciao/internal/packages"
)

// Ceph has a loopback address of its own, by which a partition recognizes its packets.
const (
	cephAddress = "127.51.100.1"
	cephMonitor = cephAddress + ":3300"
)

// wantsCeph reports whether this setup or an earlier one had --ceph.
func (s *Setup) wantsCeph() bool { return s.config.Ceph || s.layout.Ceph().Created() }

// cephSection returns the section "storage" of a cluster with its own Ceph.
func (l Layout) cephSection() string {
	return fmt.Sprintf("storage:\n  filesystems: ceph\n  ceph: {pool: %s, user: %s, configuration: %q, keyring: %q}\n",
		miniceph.Pool, miniceph.User, l.Ceph().Configuration(), l.Ceph().Keyring())
}

// cephChecks returns what --ceph requires.
func (s *Setup) cephChecks() []check {
	if !s.wantsCeph() {
		return nil
	}
	checks := []check{{name: "settings of Ceph", needed: true, look: s.cephFits}}
	for _, need := range packages.For(packages.Ceph) {
		checks = append(checks, check{name: need.Name, needed: true, look: func(ctx context.Context) error {
			return lack(need.Check(ctx, installCommand()+" --ceph"))
		}})
	}
	return checks
}

// cephFits refuses settings that would separate volumes from their data.
func (s *Setup) cephFits(context.Context) error {
	memory := s.inMemory()
	if s.config.MemoryStore != nil {
		memory = *s.config.MemoryStore
	}
	switch {
	case s.config.Storage != "":
		return fmt.Errorf("%w: --storage would replace the Ceph that --ceph starts; omit --storage", cluster.ErrInvalid)
	case memory:
		return fmt.Errorf("%w: a store in memory would forget the volumes in Ceph; use --memory-store=false", cluster.ErrInvalid)
	case exists(s.layout.storageFile()) && !s.layout.Ceph().Created():
		return fmt.Errorf("%w: this cluster was set up with --storage; omit --ceph, or delete the cluster with `%s`", cluster.ErrConflict,
			s.layout.command("cleanup"))
	}
	return nil
}

// cephStep returns a step that only a cluster with its own Ceph has.
func (s *Setup) cephStep(name string, do func(context.Context) error) []step {
	if !s.wantsCeph() {
		return nil
	}
	return []step{{name, do}}
}

func (s *Setup) createCeph(ctx context.Context) error {
	return s.layout.Ceph().Create(ctx, netip.MustParseAddrPort(cephMonitor))
}

// cephDaemons returns the daemons of the cluster's own Ceph, if it has one.
func (l Layout) cephDaemons() []supervise.Daemon {
	if !l.Ceph().Created() {
		return nil
	}
	command := func(words []string) []string {
		return append([]string{packages.Find(words[0])}, words[1:]...)
	}
	return []supervise.Daemon{
		{Name: "ceph-mon", Summary: "Ceph's monitor", Command: command(l.Ceph().MonitorCommand())},
		{Name: "ceph-osd", Summary: "Ceph's OSD", Command: command(l.Ceph().OSDCommand()), After: []string{"ceph-mon"}},
	}
}

// awaitCeph waits until all nodes reach the cluster's own Ceph, if it has one.
func (s *Setup) awaitCeph(ctx context.Context) error {
	if !s.layout.Ceph().Created() {
		return nil
	}
	waiting, cancel := context.WithTimeout(ctx, s.scaled(bootLimit))
	defer cancel()
	if err := s.layout.Ceph().Await(waiting); err != nil {
		return s.notUp(ctx, err)
	}
	err := until(waiting, 100*time.Millisecond, func() error {
		nodes, err := s.knownNodes(waiting)
		for _, n := range nodes {
			if n.State == cluster.NodeReady && !slices.Contains(n.Storages, cluster.StorageCeph) {
				return fmt.Errorf("node %s does not reach Ceph: %s", n.Hostname, n.Unreached)
			}
		}
		return err
	})
	if err != nil {
		return s.notUp(ctx, err)
	}
	return nil
}

// removeCephUsers removes all that may use Ceph while it still runs. The data is about to be
// deleted, so the mappers are killed: then nothing waits for a Ceph that is down or full.
func (s *Setup) removeCephUsers(ctx context.Context) error {
	err := s.eachNode(func(id string, n Node) error {
		return errors.Join(s.remains(id, n).SignalMappers(unix.SIGKILL), n.joinCeph())
	})
	if exists(s.layout.Daemons()) {
		_ = s.supervisor.Apply(ctx, s.layout.cephDaemons()) // the next step ends all daemons anyway
	}
	return errors.Join(err, s.removeContainers(ctx), s.removeProcesses(ctx))
}
