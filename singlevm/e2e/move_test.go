package e2e

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/singlevm"
)

// The container writes its last word as it stops, so only a pass after the stop copies it.
const movedWorkloads = `name: moved
workloads:
- name: db
  kind: container
  image: ` + statefulImage + `
  pull: never
  command: [sh, -c, 'trap "echo stopped | tee -a /notes/stops >>/state/stops; exit" TERM; touch /tmp/up; while :; do sleep 3600 & wait $!; done']
  stop_grace: 1m
- {name: box, kind: container, image: "` + singlevm.BusyboxImage + `", pull: never, command: [sleep, "100000"], stop_grace: 100ms}
- {name: task, kind: process, command: [sleep, "100000"], stop_grace: 100ms}
`

// TestMachineMove moves each kind of data between real nodes, without faults.
//
//test:slots 2
func TestMachineMove(t *testing.T) {
	require.Slow(t)
	onOwnMachine(t, "Container", movesContainer)
	onOwnMachine(t, "Volumes", movesVolumes)
	onOwnMachine(t, "Disks", movesDisks)
	onOwnMachine(t, "Live", movesLive)
	onOwnMachine(t, "Refusals", refusesAndCancelsMoves)
}

func (s *mover) applyWorkloads() {
	s.Helper()
	base := strings.TrimSpace(s.tool("docker", "create", singlevm.BusyboxImage, "true"))
	s.tool("docker", "commit", "--change", "VOLUME /state", base, statefulImage)
	s.tool("docker", "rm", base)
	manifest := filepath.Join(s.TempDir(), "moved.yaml")
	require.NoError(s, os.WriteFile(manifest, []byte(movedWorkloads), 0o600))
	s.ciao("apply", "-f", manifest)
}

func (s *mover) createVolume(name string, sizeMiB int64) {
	s.Helper()
	_, err := s.blue.CreateVolume(s.ctx, api.CreateVolume{Name: name, SizeMiB: sizeMiB})
	require.NoError(s, err)
}

// exec runs a script in a container or a process, and joins the words of its output.
func (s *mover) exec(instance, script string) string {
	s.Helper()
	return strings.Join(strings.Fields(s.ciao("exec", instance, "--", "sh", "-ec", script)), " ")
}

func (s *mover) prints(instance, script, want string) {
	s.Helper()
	if got := s.exec(instance, script); got != want {
		s.Fatalf("%s: %s printed %q, want %q", instance, script, got, want)
	}
}

// movesContainer moves a volume, a VOLUME directory and a snapshot there and back.
func movesContainer(t *testing.T) {
	s := newMover(newMachine(t), 2)
	s.applyWorkloads()
	s.createVolume("notes", 8)
	s.ciao("create", "instance", "db", "--name", "db", "--volume", "notes:/notes", "--wait")
	s.ciao("create", "instance", "box", "--name", "peer", "--wait")
	write := func(day string) {
		s.exec("db", "until [ -e /tmp/up ]; do usleep 10000; done; echo "+day+" | tee /notes/day /state/day")
	}
	write("monday")
	s.ciao("create", "snapshot", "monday", "--instance", "db", "--wait")
	write("tuesday")
	outside := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(outside, "secret"), nil, 0o600))
	s.exec("db", "cd /notes; ln -s "+outside+" link; ln day same; chown 7:8 day; chmod 640 day")

	if m := s.moveOn("db"); m.Live || len(m.Snapshots) != 1 || m.Sent == 0 {
		t.Errorf("the move is %+v", m)
	}
	s.prints("db", "cat /notes/day /state/day /notes/stops /state/stops", "tuesday tuesday stopped stopped")
	s.prints("db", "cd /notes; stat -c '%u:%g %a %h' same; readlink link; test ! -e link/secret", "7:8 640 2 "+outside)
	s.reach(s.ctx, []api.Instance{s.instance("peer"), s.instance("db")}, true)

	write("wednesday") // the first node must not use its former copy
	s.exec("db", "rm /notes/link")
	s.moveOn("db")
	s.prints("db", "cat /notes/day /state/day; ls /notes", "wednesday wednesday day same stops")
	s.resolves(s.ctx, []api.Instance{s.instance("peer"), s.instance("db")})
	if volumes := strings.Fields(s.tool("docker", "volume", "ls", "--quiet")); len(volumes) > 1 {
		t.Errorf("the engine has the volumes %q for one VOLUME directory", volumes)
	}

	s.ciao("rollback", "instance", "db", "--to", "monday", "--wait")
	s.prints("db", "cat /notes/day /state/day", "monday monday")

	// Restored VOLUME data moves before its first use, and then fills a volume that covers it.
	write("thursday")
	s.ciao("stop", "instance", "db", "--wait")
	s.ciao("rollback", "instance", "db", "--to", "monday", "--wait")
	s.moveOn("db")
	s.createVolume("state", 8)
	s.ciao("attach", "volume", "state", "db", "--target", "/state", "--wait")
	s.ciao("start", "instance", "db", "--wait")
	s.prints("db", "cat /notes/day /state/day", "monday monday")
}

// movesVolumes moves the volume of a process, a shared one, and a detached one.
func movesVolumes(t *testing.T) {
	s := newMover(newMachine(t), 2)
	s.applyWorkloads()
	s.createVolume("own", 8)
	s.ciao("create", "instance", "task", "--name", "task", "--volume", "own:/mnt", "--wait")
	s.exec("task", "echo process >/mnt/word")
	s.moveOn("task")
	s.prints("task", "cat /mnt/word", "process")

	s.createVolume("common", 8)
	for _, name := range []string{"left", "right"} {
		s.ciao("create", "instance", "box", "--name", name, "--volume", "common:/mnt:shared", "--wait")
		s.exec(name, "echo "+name+" >>/mnt/words")
	}
	if m := s.moveOn("left"); len(m.Instances) != 2 {
		t.Fatalf("the move has left a sharer behind: %+v", m)
	}
	s.exec("right", "echo again >>/mnt/words")
	s.prints("left", "cat /mnt/words", "left right again")

	s.ciao("delete", "instance", "task", "--wait")
	_, err := s.blue.AwaitVolume(s.ctx, "own", cluster.VolumeAvailable)
	require.NoError(t, err)
	m := s.move("--volume", "own") // the cluster chooses the target
	s.ciao("create", "instance", "box", "--name", "reader", "--volume", "own:/mnt", "--wait")
	s.prints("reader", "cat /mnt/word", "process")
	if reader := s.instance("reader"); reader.Node != m.To {
		t.Errorf("the volume's next instance is on %s, want %s", reader.Node, m.To)
	}
}

// movesDisks moves a VM with a restart, and then while it is stopped.
func movesDisks(t *testing.T) {
	s := newMover(newMachine(t), 2)
	g := s.newGuest(api.CreateWorkload{Image: singlevm.TinyImage, Volumes: []api.VolumeSpec{{SizeMiB: 8}}})
	g.write("/dev/vdb", "running")
	boot := g.bootID()
	if m := s.moveOn("vm", "--restart"); m.Live || g.bootID() == boot {
		t.Errorf("the guest has not restarted: %+v", m)
	}
	g.has("/dev/vdb", "running")

	g.write("/dev/vdb", "stopped")
	s.ciao("stop", "instance", "vm", "--wait")
	s.moveOn("vm")
	if n := qemusOf(s.instance("vm").ID); n != 0 {
		t.Errorf("the stopped VM has %d QEMU processes", n)
	}
	s.ciao("start", "instance", "vm", "--wait")
	g.has("/dev/vdb", "stopped")
}

// movesLive moves a VM there and back. Its volume is in the second port, and the first is empty.
func movesLive(t *testing.T) {
	s := newMover(newMachine(t), 2)
	g := s.newGuest(api.CreateWorkload{Image: singlevm.TinyImage})
	boot := g.bootID()
	for n, name := range []string{"early", "late"} {
		s.createVolume(name, 8)
		s.ciao("attach", "volume", name, "vm", "--wait")
		g.sh("test -b /dev/vd" + "bc"[n:n+1])
	}
	s.ciao("detach", "volume", "early", "--wait")
	g.movesLiveTwice("/dev/vdc")
	s.ciao("detach", "volume", "late", "--wait")
	g.sh("test ! -e /dev/vdc")
	if g.bootID() != boot {
		t.Error("the guest has restarted")
	}
}

// movesLiveTwice moves the guest there and back, with an open SSH session.
func (g movedGuest) movesLiveTwice(device string) {
	g.Helper()
	answers := g.connect()
	for _, word := range []string{"there", "back"} {
		g.write(device, word)
		if m := g.moveOn(g.name); !m.Live {
			g.Fatalf("the move was not live: %+v", m)
		}
		g.has(device, word)
		if n := qemusOf(g.instance(g.name).ID); n != 1 {
			g.Fatalf("the VM has %d QEMU processes", n)
		}
	}
	answers()
}

// refusesAndCancelsMoves never stops its container, until a last move succeeds.
func refusesAndCancelsMoves(t *testing.T) {
	m := newMachine(t)
	m.disk(nodeAt(3).Directory(), "16m")
	s := newMover(m, 3)
	small := s.nodes[2]
	s.operate("evacuate", small, "--wait")
	s.applyWorkloads()
	s.createVolume("notes", 64)
	s.ciao("create", "instance", "box", "--name", "db", "--volume", "notes:/notes", "--wait")
	const checksum = "md5sum /notes/noise"
	sum := s.exec("db", "head -c 33554432 /dev/urandom >/notes/noise; "+checksum)
	db := []api.Instance{s.instance("db")}
	carriers, other := s.carriers(db), s.nodes[1-slices.Index(s.nodes, db[0].Node)]

	refuses := func(why, to string, codes ...int) {
		t.Helper()
		got := s.asOperator("move", "db", "--to", to, "--tenant", "blue")
		t.Logf("%s: %s", why, got.err)
		if got.code == 0 || len(codes) > 0 && got.code != codes[0] || strings.Count(got.err, "\n") != 1 {
			t.Fatalf("%s: exit code %d, want an error %v of one line: %s%s", why, got.code, codes, got.out, got.err)
		}
		s.unchanged(s.ctx, s.blue, db, carriers)
	}
	refuses("an unknown node", "nowhere", 3)
	refuses("its own node", db[0].Node)
	refuses("an evacuated node", small)
	s.operate("uncordon", small)
	s.nodeState(s.ctx, 3, cluster.NodeReady)
	refuses("a node without room", small, 7)
	mend := s.stall(other)
	refuses("an unreachable node", other, 8)
	mend()

	s.operate("move", "db", "--to", other, "--bandwidth", "128KiB", "--tenant", "blue")
	becomes(t, "the move reports bytes and time left", true, func() (bool, string) {
		now := s.lastMove()
		if now.Phase != cluster.MovePending && now.Phase != cluster.MoveCopying {
			t.Fatalf("despite its bandwidth limit, the move is %+v", now)
		}
		return now.Progress.Done > 0 && now.Progress.Total > now.Progress.Done && now.Left > 0, now.Reason
	})
	s.operate("move", "db", "--cancel", "--tenant", "blue")
	becomes(t, "the move", cluster.MoveCancelled, func() (cluster.MovePhase, string) { now := s.lastMove(); return now.Phase, now.Reason })
	s.collected(s.lastMove())
	s.unchanged(s.ctx, s.blue, db, carriers)

	s.move("db", "--to", other)
	s.prints("db", checksum, sum)
	s.cleanup()
}
