package edge

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	"github.com/ciaocloud/ciao/cluster/edge/view"
)

func image(name, reference string) edgeapi.Container {
	return edgeapi.Container{Name: name, Image: reference, MemoryMiB: 100}
}

func TestGroupPoliciesAndClasses(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		first := w.edge(1000, 500)[0]
		w.add(first, 200, func(n *node) { n.host.class = edgeapi.High })
		a, b, queue := container("a", 100), container("b", 100), container("queue", 100)
		a.Colocate, b.Colocate, b.CPUClass = true, true, edgeapi.High
		queue.Ports = []cluster.PortSpec{{Port: 5672}}
		statuses := first.mustRun(container("worker", 100), a, queue, b)
		equal(t, "the first answer", statuses[0].Name, "worker")
		first.wantRunning("a active 3", "b active 3", "queue active 1", "worker active 2")
		worker := w.nodes[1].host
		worker.with(func() {
			equal(t, "environment", worker.guests[0].Environment, map[string]string{"QUEUE_HOST": "192.0.2.1", "QUEUE_PORT": "16000", "QUEUE_PORT_5672": "16000"})
		})

		// Spreading is a wish: the third member is full.
		equal(t, "containers", len(first.mustRun(container("x", 100), container("y", 100), container("z", 100))), 3)
	})
}

func TestCountNeedsAMemberForEachCopy(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		n := w.edge(1000, 1000)[0]
		request := edgeapi.Run{Containers: []edgeapi.Container{container("web", 100)}, Count: 3}
		_, err := n.Run(t.Context(), request, nil)
		wantError(t, err, cluster.ErrNoCapacity, "web-3", "192.0.2.2: has another copy", "were deleted")
		n.wantRunning()
		request.Count = 2
		must(n.Run(t.Context(), request, nil))
		n.wantRunning("web-1 active 1", "web-2 active 2")
	})
}

func TestNoRoom(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		nodes := w.edge(50, 100, 100)
		liar := nodes[1].host
		liar.with(func() { liar.refusal = &edgeapi.Refusal{Reason: "port \x1b[2J80 is taken"} })
		nodes[2].kill()
		began := time.Now()
		_, err := nodes[0].run(container("web", 100))
		wantError(t, err, cluster.ErrNoCapacity, "192.0.2.1: has 64 CPUs, 50 MiB free", `192.0.2.2: port \u001b[2J80 is taken`, "192.0.2.3: connection refused")
		if took := time.Since(began); took < view.Patience*2/3 || took > view.Patience {
			t.Errorf("it gave up after %s", took)
		}

		liar.with(func() { liar.refusal.Invalid = true })
		_, err = nodes[0].run(container("web", 100))
		wantError(t, err, cluster.ErrInvalid, "refused by 192.0.2.2")

		time.AfterFunc(5*time.Second, nodes[2].start)
		nodes[1].kill()
		nodes[0].mustRun(container("web", 100))
		nodes[0].wantRunning("web active 3")
	})
}

func TestRunIsAllOrNothing(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		n := w.edge(200, 200)[0]
		n.mustRun(container("old", 100))
		_, err := n.run(container("new", 100), container("old", 100))
		wantError(t, err, cluster.ErrExists, "old")
		_, err = n.run(image("data", "db"), image("typo", "bad"))
		wantError(t, err, nil, "typo did not start", "no such image", "were deleted")
		n.wantRunning("old active 1")
	})
}

// A container with a VOLUME may have served for long when its run is undone.
func TestUndoKeepsData(t *testing.T) {
	for name, interrupt := range map[string]func(asker, host *node){
		"cancelled late": func(asker, _ *node) {
			time.Sleep(disposableFor)
			_ = asker.stop("endless") // the run reports the outcome
		},
		"asker killed": func(asker, _ *node) { asker.kill() },
		"host silent": func(asker, host *node) {
			host.kill()
			_ = asker.stop("endless")
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				nodes := w.edge(0, 200)
				failed := make(chan error, 1)
				go func() { _, err := nodes[0].run(image("db", "db"), image("endless", "endless")); failed <- err }()
				time.Sleep(time.Second)
				interrupt(nodes[0], nodes[1])
				if err := <-failed; name == "cancelled late" {
					wantError(t, err, nil, "--discard-data`: db on 192.0.2.2")
				}
				w.repair()
				nodes[0].wantRunning("db active 2")
			})
		})
	}
}

func TestSlowStart(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		n := w.edge(200)[0]
		var said []string
		must(n.Run(t.Context(), edgeapi.Run{Containers: []edgeapi.Container{image("a", "slow")}}, func(p edgeapi.Progress) { said = append(said, p.String()) }))
		equal(t, "progress", said, []string{"a: starting on 192.0.2.1: pulling the image can take a while"})

		failed := make(chan error)
		go func() { _, err := n.run(image("b", "slow"), container("c", 100)); failed <- err }()
		time.Sleep(time.Second)
		equal(t, "listed", n.listed(), []string{"a active 1", "b starting 1", "c placing invalid IP"})
		_, err := n.run(container("c", 6))
		wantError(t, err, cluster.ErrExists, "another command")
		wantError(t, n.Exit(t.Context(), edgeapi.ExitRequest{}, nil), cluster.ErrConflict, "still being started: b, c")
		equal(t, "stop", n.stop("c"), nil)
		wantError(t, <-failed, nil, "cancelled this run")
		n.wantRunning("a active 1")
	})
}

func TestListDoesNotWaitLongForSilentHosts(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		nodes := w.edge(0, 100, 200, 300)
		nodes[0].mustRun(container("a", 100), container("b", 200), container("c", 300))
		w.network.Partition(nodes[1].address, nodes[2].address)
		nodes[3].host.with(func() { nodes[3].host.guests = nil })
		began := time.Now()
		equal(t, "listed", nodes[0].listed(), []string{"a missing 2", "b missing 3", "c lost 4"})
		if took := time.Since(began); took >= 2*listTimeout {
			t.Errorf("it took %s", took)
		}
		equal(t, "stop of a lost container", nodes[0].stop("c"), nil)
		wantError(t, nodes[0].stop("c"), cluster.ErrNotFound, "ciao edge list")
	})
}

func TestLogs(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		n := w.edge(0, 100)[0]
		n.mustRun(container("web", 100))
		var out strings.Builder
		equal(t, "logs", n.Logs(t.Context(), "web", edgeapi.LogOptions{Tail: -1}, &out), nil)
		// A followed container outlasts every deadline, and an error after its output arrives.
		wantError(t, n.Logs(t.Context(), "web", edgeapi.LogOptions{Tail: 2, Follow: true}, &out), cluster.ErrNotFound)
		equal(t, "output", out.String(), "web, tail -1\nweb, tail 2\nlater\n")
	})
}

func TestStopKeepsData(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		nodes := w.edge(0, 100)
		n := nodes[0]
		n.mustRun(image("db", "db"))
		before := must(readFile[records](n.dir, recordsFile)).Containers
		wantError(t, n.stop("db"), cluster.ErrConflict, "is unchanged", "--discard-data")
		equal(t, "the records are unchanged", slices.Equal(must(readFile[records](n.dir, recordsFile)).Containers, before), true)
		time.Sleep(2 * stopPause)
		n.wantRunning("db active 2")
		equal(t, "reason", must(n.List(t.Context()))[0].Reason, "")

		// The host refuses only after --force has freed the name.
		nodes[1].kill()
		wantError(t, n.stop("db"), cluster.ErrUnavailable, "keeps asking", "--force")
		equal(t, "forced stop", n.Stop(t.Context(), edgeapi.StopRequest{Name: "db", Force: true}), nil)
		equal(t, "listed", n.listed(), nil)
		n.restart()
		w.repair()
		kept := must(n.List(t.Context()))
		if len(kept) != 1 || !strings.HasPrefix(kept[0].Name, "db-kept-") || !strings.Contains(kept[0].Reason, "has data") || strings.Contains(kept[0].Reason, "discard") {
			t.Fatalf("listed %+v", kept)
		}
		equal(t, "stop", n.Stop(t.Context(), edgeapi.StopRequest{Name: kept[0].Name, DiscardData: true}), nil)
		n.wantRunning()
	})
}

func TestForcedStopFreesTheNameAndGoesOn(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		nodes := w.edge(0, 100, 200)
		nodes[0].mustRun(container("web", 100))
		nodes[1].kill()
		equal(t, "forced stop", nodes[0].Stop(t.Context(), edgeapi.StopRequest{Name: "web", Force: true}), nil)
		nodes[0].mustRun(container("web", 100))
		w.repair()
		nodes[0].wantRunning("web active 3")
	})
}

func TestExitChecksFirst(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		nodes := w.edge(100, 200, 300)
		leaver, other := nodes[0], nodes[1]
		own := image("own", "db")
		own.MemoryMiB = 200
		leaver.mustRun(own, container("cut-off", 300))
		other.mustRun(image("hosted", "db"))
		nodes[2].kill()
		wantError(t, leaver.Exit(t.Context(), edgeapi.ExitRequest{}, nil), cluster.ErrConflict,
			"own on 192.0.2.2 (/data), hosted of member 192.0.2.2 (/data)", "do not answer: cut-off on 192.0.2.3", "--force")
		equal(t, "check with force", leaver.Exit(t.Context(), edgeapi.ExitRequest{Check: true, Force: true}, nil), nil)
		equal(t, "listed", leaver.listed(), []string{"cut-off missing 3", "own active 2"})
		other.wantRunning("hosted active 1")

		var said []string
		equal(t, "exit", leaver.Exit(t.Context(), edgeapi.ExitRequest{Force: true}, func(p edgeapi.Progress) { said = append(said, p.Message) }), nil)
		if !slices.ContainsFunc(said, func(line string) bool { return strings.Contains(line, "not deleted: cut-off on 192.0.2.3") }) {
			t.Errorf("it did not report the abandoned container: %q", said)
		}
		equal(t, "running", slices.Concat(leaver.live(), other.live()), []string{"cut-off active 3"})

		leaver.restart()
		_, err := leaver.run(container("late", 6))
		wantError(t, err, cluster.ErrConflict, "is leaving")
		leaver.kill()
		equal(t, "reason", must(other.List(t.Context()))[0].Reason, "its host left the edge")
		equal(t, "stop without a host", other.stop("hosted"), nil)
		equal(t, "still known", slices.Contains(other.knows(), 1), false)
	})
}

func TestForcedExitAlsoDiscardsReleasedContainers(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		nodes := w.edge(0, 100)
		nodes[0].mustRun(image("db", "db"))
		nodes[1].kill()
		equal(t, "forced stop", nodes[0].Stop(t.Context(), edgeapi.StopRequest{Name: "db", Force: true}), nil)
		nodes[1].start()
		equal(t, "exit", nodes[0].Exit(t.Context(), edgeapi.ExitRequest{Force: true}, nil), nil)
		nodes[0].wantRunning()
	})
}

func TestLeavingMemberRefusesPlacements(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		nodes := w.edge(100, 0, 200)
		w.network.Partition(nodes[0].address) // its farewell is lost
		equal(t, "exit", nodes[0].Exit(t.Context(), edgeapi.ExitRequest{}, nil), nil)
		w.network.Partition()
		nodes[1].mustRun(container("web", 100))
		nodes[1].wantRunning("web active 3")
	})
}
