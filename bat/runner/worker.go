package runner

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/internal/wait"
)

// A worker is bat in a VM. The host writes the names of tests to its standard input, one on each
// line, and reads messages from its standard output, in JSON. The end of the input ends the worker.

// message is one line of a worker's output. An empty message is a heartbeat.
type message struct {
	Journal  string         `json:",omitempty"` // a line of the guest's journal
	Ready    bool           `json:",omitempty"` // the cluster runs
	Versions []bat.Property `json:",omitempty"` // with Ready
	Test     string         `json:",omitempty"` // SUITE/NAME of a test that has ended
	Outcome  *bat.Outcome   `json:",omitempty"` // with Test
	Finished bool           `json:",omitempty"` // the last message that counts
	Problem  string         `json:",omitempty"` // with Finished: why the set-up or the clean-up failed
}

// heartbeat is how often a worker shows that its guest is alive.
const heartbeat = 5 * time.Second

// work is `bat --worker`. It fails if a test has not passed, so that ccloudvm can keep the VM.
func (c *command) work(ctx context.Context) error {
	var mu sync.Mutex
	encoder := json.NewEncoder(c.streams.Out)
	send := func(m message) {
		mu.Lock()
		defer mu.Unlock()
		_ = encoder.Encode(m) // if the host is gone, the input ends too
	}
	ctx, cancel := context.WithCancel(ctx)
	var background sync.WaitGroup
	defer background.Wait()
	defer cancel()
	background.Go(func() { c.journal(ctx, func(line string) { send(message{Journal: line}) }) })
	background.Go(func() {
		for wait.Sleep(ctx, heartbeat) == nil {
			send(message{})
		}
	})

	ready, passed := message{Ready: true}, false
	var cluster target
	err := c.startCluster(ctx)
	if err == nil {
		cluster, err = c.openLocal(ctx, entries(c.suites), func(name, value string) {
			ready.Versions = append(ready.Versions, bat.Property{Name: name, Value: value})
		})
	}
	if err == nil {
		send(ready)
		passed = serve(ctx, cluster, entries(c.suites), c.streams.In, send)
		err = cluster.finish(ctx)
	}
	last := message{Finished: true}
	if err != nil {
		last.Problem = err.Error()
	}
	send(last)
	if err != nil || !passed {
		return errReported
	}
	return nil
}

// serve starts each test that the input names, and reports whether all have passed. The end of the
// input interrupts those that still run.
func serve(ctx context.Context, cluster target, all []entry, input io.Reader, send func(message)) bool {
	ctx, cancel := context.WithCancel(ctx)
	names := make(chan string)
	go func() {
		defer cancel()
		for lines := bufio.NewScanner(input); lines.Scan(); {
			select {
			case names <- lines.Text():
			case <-ctx.Done():
				return
			}
		}
	}()
	var tests sync.WaitGroup
	var failed sync.Once
	passed := true
	for {
		select {
		case <-ctx.Done():
			tests.Wait()
			return passed
		case name := <-names:
			tests.Go(func() {
				outcome := bat.Outcome{Status: bat.Failed, Reason: "bat in the VM has no such test; run `make build`, and use the checkout's bin/bat"}
				if i := slices.IndexFunc(all, func(e entry) bool { return e.name() == name }); i >= 0 {
					outcome = cluster.do(ctx, all[i])
				}
				if outcome.Status != bat.Passed {
					failed.Do(func() { passed = false })
				}
				send(message{Test: name, Outcome: &outcome})
			})
		}
	}
}

// setUpSinglevm gives the guest's cluster everything that the tests need.
func (c *command) setUpSinglevm(ctx context.Context) error {
	args := []string{"setup", "--nodes", "3", "--ingress"}
	if c.vms.ceph {
		args = append(args, "--ceph")
	}
	if said, err := exec.CommandContext(ctx, beside("singlevm"), args...).CombinedOutput(); err != nil {
		return fmt.Errorf("singlevm %s: %w\n%s", strings.Join(args, " "), err, said)
	}
	return nil
}

// followJournal passes on the logs of the daemons and the kernel as they are written, so that the
// host has them even after a crash.
func followJournal(ctx context.Context, each func(line string)) {
	journal := exec.CommandContext(ctx, "journalctl", "--follow", "--no-tail", "--boot", "--no-hostname", "--output", "short-precise")
	out, err := journal.StdoutPipe()
	if err == nil {
		err = journal.Start()
	}
	if err != nil {
		each("cannot read the journal: " + err.Error() + "\n")
		return
	}
	defer journal.Wait()
	for lines := bufio.NewReader(out); ; {
		line, err := lines.ReadString('\n')
		if err != nil {
			return
		}
		each(line)
	}
}
