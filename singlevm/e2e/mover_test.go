package e2e

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/cluster/network/netns"
	"github.com/ciaocloud/ciao/cluster/node/driver/container"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/singlevm"
)

// mover is a cluster whose operator moves the data of tenant blue.
type mover struct {
	*shop
	nodes []string // ids, in the order of their numbers
}

// newMover sets up a cluster. If the test fails, it logs the moves and what led to them.
func newMover(m *machine, nodes int, flags ...string) *mover {
	m.Helper()
	m.must(append([]string{"setup", "--nodes", strconv.Itoa(nodes)}, flags...)...)
	s := &mover{shop: &shop{machine: m, ctx: m.Context(), blue: m.user(singlevm.OperatorName).ForTenant("blue"), begun: time.Now()}}
	for number := 1; number <= nodes; number++ {
		id, err := nodeAt(number).ID()
		require.NoError(m, err)
		s.nodes = append(s.nodes, id)
	}
	m.Cleanup(s.tellMoves)
	return s
}

func (s *mover) tellMoves() {
	if !s.Failed() {
		return
	}
	tail := func(title string, lines []string) {
		s.Logf("%s:\n%s", title, strings.Join(lines[max(0, len(lines)-40):], "\n"))
	}
	for _, noun := range []string{"moves", "instances", "volumes", "nodes", "events"} {
		got := s.asOperator("list", noun, "-o", "wide")
		tail(noun, strings.Split(got.out+got.err, "\n"))
	}
	files, _ := filepath.Glob(filepath.Join(paths.Daemons(), "log", "*.log"))
	for _, file := range files {
		text, _ := os.ReadFile(file) // an unreadable log is left out
		if lines := slices.DeleteFunc(strings.Split(string(text), "\n"), func(line string) bool { return !strings.Contains(line, "move") }); len(lines) > 0 {
			tail("moves in "+filepath.Base(file), lines)
		}
	}
}

// next returns the node after the given one.
func (s *mover) next(id string) string { return s.nodes[(slices.Index(s.nodes, id)+1)%len(s.nodes)] }

func (s *mover) instance(name string) api.Instance {
	s.Helper()
	i, err := s.blue.Instance(s.ctx, name)
	require.NoError(s, err)
	return i
}

func (s *mover) volume(name string) api.Volume {
	s.Helper()
	v, err := s.blue.Volume(s.ctx, name)
	require.NoError(s, err)
	return v
}

func (s *mover) lastMove() api.Move {
	s.Helper()
	all, err := s.blue.Moves(s.ctx)
	if err != nil || len(all) == 0 {
		s.Fatalf("the moves are %+v, %v", all, err)
	}
	return slices.MaxFunc(all, func(a, b api.Move) int { return a.Created.Compare(b.Created) })
}

// move runs `ciao move --wait`, and checks that the moveSet is on the target and nowhere else.
func (s *mover) move(args ...string) api.Move {
	s.Helper()
	s.operate(slices.Concat([]string{"move"}, args, []string{"--wait", "--tenant", "blue"})...)
	m := s.lastMove()
	if m.Phase != cluster.MoveDone || m.From == m.To || m.Attempts != 1 {
		s.Fatalf("the move has ended as %+v", m)
	}
	for _, id := range m.Instances {
		if i := s.instance(id); i.Node != m.To {
			s.Fatalf("instance %s is on %s, want %s", i.Name, i.Node, m.To)
		}
	}
	for _, id := range m.Volumes {
		if v := s.volume(id); v.Node != m.To {
			s.Fatalf("volume %s is on %s, want %s", v.ID, v.Node, m.To)
		}
	}
	s.collected(m)
	return m
}

// moveOn moves an instance to the next node, where it must have the same identity and state.
func (s *mover) moveOn(name string, flags ...string) api.Move {
	s.Helper()
	before := s.instance(name)
	m := s.move(append([]string{name, "--to", s.hostname(s.numberOf(s.next(before.Node)))}, flags...)...)
	identity := func(i api.Instance) string { return fmt.Sprint(i.ID, i.MAC, i.Addresses, i.State, i.Restarts) }
	if now := s.instance(name); now.Node != s.next(before.Node) || identity(now) != identity(before) {
		s.Fatalf("%+v has become %+v", before, now)
	}
	return m
}

// collected waits until only one node has the moveSet of an ended move, and none has a staged copy.
func (s *mover) collected(m api.Move) {
	s.Helper()
	owner := m.From
	if m.Phase == cluster.MoveDone {
		owner = m.To
	}
	s.poll("the other copies are collected", func() error {
		var left []string
		for n, id := range s.nodes {
			glob := func(pattern string) []string {
				found, _ := filepath.Glob(filepath.Join(nodeAt(n+1).Directory(), pattern)) // the pattern is well formed
				return found
			}
			left = append(left, slices.DeleteFunc(glob("volumes/.*/*"), func(path string) bool {
				return slices.Contains(lastingAreas, filepath.Base(filepath.Dir(path)))
			})...)
			if id == owner {
				continue
			}
			for _, moveSet := range slices.Concat(m.Instances, m.Volumes, m.Snapshots) {
				left = slices.Concat(left, glob("*/"+moveSet), glob("volumes/.snapshots/"+moveSet), glob("volumes/.waiting/"+moveSet))
			}
			for _, instance := range m.Instances {
				if s.container(api.Instance{ID: instance, Node: id}) != "" {
					left = append(left, container.Name(id, instance))
				}
			}
		}
		if len(left) > 0 {
			return fmt.Errorf("%q are left", left)
		}
		return nil
	})
}

// lastingAreas of a node's volumes may have entries while no task runs.
var lastingAreas = []string{".snapshots", ".staging", ".restored", ".trash", ".waiting"}

// stall drops the packets of the moves to a node, and no others, until mend is called.
func (s *mover) stall(target string) (mend func()) {
	s.Helper()
	nft := func(command string) {
		s.tool("nsenter", "--net="+netns.Path(network.NodeNamespace(singlevm.ClusterName, target)), "nft", command)
	}
	nft("table ip ciao_stall { chain in { type filter hook prerouting priority -400; tcp dport 8897 drop; }; " +
		"chain out { type filter hook postrouting priority -400; tcp sport 8897 drop; }; }")
	return func() { nft("delete table ip ciao_stall") }
}

// movedGuest is a VM of the image tiny that accepts a key.
type movedGuest struct {
	*mover
	name string
	key  bat.Key
}

// newGuest completes a workload, and starts its instance vm.
func (s *mover) newGuest(workload api.CreateWorkload) movedGuest {
	s.Helper()
	require.QEMU(s)
	key, err := bat.NewKey("root")
	require.NoError(s, err)
	workload.Name, workload.Kind, workload.StopGrace = "guest", cluster.KindVM, "1m"
	workload.Requirements = api.Requirements{VCPUs: 1, MemoryMiB: 128}
	workload.CloudInit = "#cloud-config\nssh_authorized_keys: [" + key.Public() + "]\n"
	_, err = s.blue.CreateWorkload(s.ctx, workload)
	require.NoError(s, err)
	s.ciao("create", "instance", "guest", "--name", "vm", "--wait")
	return movedGuest{s, "vm", key}
}

func (g movedGuest) login(ctx context.Context, script string) (string, error) {
	i, err := g.blue.Instance(ctx, g.name)
	if err != nil || i.SSH == nil {
		return "", errors.Join(err, errors.New("the VM has no SSH endpoint"))
	}
	return g.key.Run(ctx, net.JoinHostPort(i.SSH.Host, strconv.Itoa(i.SSH.Port)), "exec 2>&1; set -e; "+script)
}

// sh repeats a script until it succeeds, and returns its output.
func (g movedGuest) sh(script string) (output string) {
	g.Helper()
	g.poll("the guest runs "+script, func() (err error) {
		ctx, cancel := context.WithTimeout(g.ctx, 30*time.Second)
		defer cancel()
		if output, err = g.login(ctx, script); err != nil {
			return fmt.Errorf("%w: %s", err, output)
		}
		return nil
	})
	return output
}

func (g movedGuest) bootID() string { return g.sh("cat /proc/sys/kernel/random/boot_id") }

// write stores a word on the root disk and on a device.
func (g movedGuest) write(device, word string) {
	g.Helper()
	g.sh(fmt.Sprintf("test -b %s; for f in /root/word %[1]s; do echo %s | dd of=$f conv=fsync; done; sync", device, word))
}

// has reads both words from the disks, and not from the guest's cache.
func (g movedGuest) has(device, word string) {
	g.Helper()
	got := g.sh("echo 3 >/proc/sys/vm/drop_caches; for f in /root/word " + device + "; do head -c 32 $f | head -n 1; done")
	if got != word+"\n"+word {
		g.Fatalf("the guest has %q, want %s twice", got, word)
	}
}

// connect opens an SSH session. Its result fails the test unless that session still answers.
func (g movedGuest) connect() (answers func()) {
	g.Helper()
	ended := make(chan string, 1)
	g.sh("rm -f /root/open /root/close")
	go func() {
		ctx, cancel := context.WithTimeout(g.ctx, commandLimit)
		defer cancel()
		output, err := g.login(ctx, "touch /root/open; until [ -e /root/close ]; do sleep 1; done; echo open")
		ended <- fmt.Sprint(output, " ", err)
	}()
	g.sh("test -e /root/open")
	return func() {
		g.Helper()
		g.sh("touch /root/close")
		if got := <-ended; got != "open <nil>" {
			g.Fatalf("the SSH session has ended with %q", got)
		}
	}
}

// onOwnMachine runs a subtest on its own machine, so that -run can select it.
func onOwnMachine(t *testing.T, name string, test func(*testing.T)) {
	t.Run(name, func(t *testing.T) {
		if !require.RanOnOwnMachine(t) {
			test(t)
		}
	})
}
