package singlevm

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/install"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// portStride is the distance between the ports of two nodes' controllers. All of them listen on
// the host's address.
const portStride = 100

// promoteLimit is how long nodes may take to become controllers.
const promoteLimit = 2 * time.Minute

func badControllers(count int) error {
	return fmt.Errorf("%w: --controllers must be 1, 3 or 5, it is %d", cluster.ErrInvalid, count)
}

// port offsets a daemon's default port by the node's number, because all nodes share one host.
func (n Node) port(usual int) int { return usual + portStride*(n.Number-1) }

func (n Node) address(usualPort int) string {
	return net.JoinHostPort(HostAddress, strconv.Itoa(n.port(usualPort)))
}

// isController reports whether the node runs a controller, or is about to.
func (n Node) isController() bool { return exists(n.member().PKI().CAKeyFile()) }

// replicated reports whether the node's cluster file is that of one of several controllers.
func (n Node) replicated() bool {
	settings, err := config.Load(n.member().ClusterFile())
	return err == nil && settings.Replicated()
}

// controllers returns the nodes that run one. In a new cluster that is the first node.
func (l Layout) controllers() []Node {
	all, _ := l.allNodes() // the callers' other steps report an error
	if all = slices.DeleteFunc(all, func(n Node) bool { return !n.isController() }); len(all) == 0 {
		return []Node{{l, 1}}
	}
	return all
}

// addresses returns the address of one daemon of each controller, by its usual port.
func (l Layout) addresses(usualPort int) (all []string) {
	for _, n := range l.controllers() {
		all = append(all, n.address(usualPort))
	}
	return all
}

// apis lists the controllers as CIAO_CONTROLLER does.
func (l Layout) apis() string {
	all := l.addresses(config.APIPort)
	if all[0] == (Node{l, 1}).address(config.APIPort) {
		all[0] = HostAddress
	}
	return strings.Join(all, ",")
}

// webNode is the node whose cluster file configures the one web daemon.
func (l Layout) webNode() Node { return l.controllers()[0] }

// setHarness tells the node's launcher how a promotion or a demotion changes the daemons.
func (n Node) setHarness() error {
	return n.member().SetHarness(install.Harness{
		Lock:        n.Layout.lock(),
		Apply:       []string{n.Layout.program("singlevm"), "apply", "--directory", n.Layout.Root},
		StoreListen: n.address(config.StorePort),
	})
}

// Apply makes the daemons and the users' environments match the nodes' files. A promotion or a
// demotion calls it while holding the lock.
func (s *Setup) Apply(ctx context.Context) error {
	if !exists(s.layout.ClusterFile()) {
		return noCluster{s.layout}
	}
	return errors.Join(s.startDaemons(ctx), s.layout.followControllers())
}

// followControllers updates the users' environments. Their other lines depend on how setup ran.
func (l Layout) followControllers() error {
	for _, name := range tenantNames {
		text, err := os.ReadFile(l.Environment(name))
		if err != nil {
			return err
		}
		lines := strings.Split(string(text), "\n")
		for i, line := range lines {
			switch variable, _, _ := strings.Cut(line, "="); variable {
			case "export CIAO_CONTROLLER":
				lines[i] = variable + "=" + terminal.Quote(l.apis())
			case "export CIAO_CONFIG":
				lines[i] = variable + "=" + terminal.Quote(l.controllers()[0].member().ClusterFile())
			}
		}
		if err := replaceFile(l.Environment(name), []byte(strings.Join(lines, "\n")), 0o644); err != nil {
			return err
		}
	}
	return nil
}

// checkControllers refuses a number of controllers that setup cannot reach by promoting nodes.
func (s *Setup) checkControllers() error {
	have := s.layout.controllers()
	inMemory := s.inMemory()
	if s.config.MemoryStore != nil {
		inMemory = *s.config.MemoryStore
	}
	switch wanted := s.config.Controllers; {
	case inMemory && (wanted > 1 || have[0].replicated()):
		return fmt.Errorf("%w: several controllers need a store on disk; use --memory-store=false, or one controller in a new cluster", cluster.ErrConflict)
	case wanted > 0 && wanted < len(have):
		return fmt.Errorf("%w: there are %d controllers already; `ciao demote node` removes one", cluster.ErrConflict, len(have))
	}
	return nil
}

// promote makes nodes controllers, as an operator would, until there are as many as wanted. The
// caller must not hold the lock, which their tasks take.
func (s *Setup) promote(ctx context.Context) error {
	operator, err := s.layout.operator()
	if err != nil {
		return err
	}
	defer operator.Close()
	ctx, cancel := context.WithTimeout(ctx, s.scaled(promoteLimit))
	defer cancel()
	present, err := operator.Controllers(ctx)
	if err != nil {
		return err
	}
	ids, err := s.toPromote(present)
	if err != nil || len(ids) == 0 {
		return err
	}
	if _, err := operator.Promote(ctx, ids...); err != nil {
		return err
	}
	var failure error
	err = until(ctx, s.scaled(250*time.Millisecond), func() error {
		all, err := operator.Controllers(ctx)
		for _, c := range all {
			switch {
			case !slices.Contains(ids, c.ID):
			case c.Failed:
				failure = fmt.Errorf("%w: %s was not promoted: %s", cluster.ErrConflict, c.Name, c.Waiting)
				return nil
			case c.Role != cluster.ControllerVoter:
				err = fmt.Errorf("%s does not vote yet: %s", c.Name, c.Waiting)
			}
		}
		return err
	})
	if err != nil {
		return s.notUp(ctx, err)
	}
	return failure
}

// toPromote returns the ids of the nodes that are to become voters: first those whose promotion
// has begun, then those with the lowest numbers.
func (s *Setup) toPromote(present []api.Controller) (ids []string, err error) {
	voters, listed := 0, map[string]bool{}
	for _, c := range present {
		switch listed[c.ID] = true; {
		case c.Demoting || c.Role == cluster.ControllerRemoved:
		case c.Role == cluster.ControllerVoter:
			voters++
		default:
			ids = append(ids, c.ID)
		}
	}
	nodes, err := s.nodes()
	for _, n := range nodes {
		id, problem := n.ID()
		if err = errors.Join(err, problem); !listed[id] {
			ids = append(ids, id)
		}
	}
	missing := max(s.config.Controllers-voters, 0)
	if err == nil && len(ids) < missing {
		err = fmt.Errorf("%w: a node is being demoted; repeat this command when `ciao list controllers` no longer has it", cluster.ErrConflict)
	}
	return ids[:min(missing, len(ids))], err
}

// demote removes a node's controller from the store, unless that would cost the quorum.
func (s *Setup) demote(ctx context.Context, id string) error {
	operator, err := s.layout.operator()
	if err != nil {
		return err
	}
	defer operator.Close()
	ctx, cancel := context.WithTimeout(ctx, s.scaled(promoteLimit))
	defer cancel()
	return install.Demote(ctx, operator, id)
}
