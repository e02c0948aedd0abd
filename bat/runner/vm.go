package runner

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"sync"
	"syscall"
	"time"

	"github.com/ciaocloud/ciao/bat"
)

const (
	// silenceLimit is how long a worker may send nothing, not even a heartbeat.
	silenceLimit = 2 * time.Minute
	// deleteLimit is how long ccloudvm may take to delete a VM after SIGTERM.
	deleteLimit = time.Minute
	// maxMessageBytes bounds one message of a worker.
	maxMessageBytes = 32 << 20
)

// vm is the cluster in a throw-away VM. Its tests run in a worker, which `ccloudvm run --rm`
// starts. If the VM crashes or hangs, its current tests fail. They are never repeated.
type vm struct {
	name  string
	input io.WriteCloser
	stop  context.CancelCauseFunc // deletes the VM

	ready    chan struct{} // closed when the cluster runs and versions is set
	versions []bat.Property
	ended    chan struct{} // closed when ccloudvm has exited and problem is set
	problem  error

	mu      sync.Mutex
	waiting map[string]chan<- bat.Outcome // by test
}

// startVM runs a command that starts a worker. It copies the guest's journal to a writer, and
// closes both writers when the command has exited.
func startVM(ctx context.Context, name string, words []string, stderr, journal io.WriteCloser) (*vm, error) {
	ctx, stop := context.WithCancelCause(ctx)
	v := &vm{name: name, stop: stop, ready: make(chan struct{}), ended: make(chan struct{}), waiting: map[string]chan<- bat.Outcome{}}
	cmd := exec.CommandContext(ctx, words[0], words[1:]...)
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.Stderr, cmd.WaitDelay = stderr, deleteLimit
	out, err := cmd.StdoutPipe()
	if err == nil {
		v.input, err = cmd.StdinPipe()
	}
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		stop(nil)
		return nil, errors.Join(err, stderr.Close(), journal.Close())
	}
	go func() {
		defer close(v.ended)
		defer stop(nil)
		last := v.read(out, journal)
		exit := cmd.Wait()
		_, _ = stderr.Close(), journal.Close()
		switch {
		case last.Problem != "":
			v.problem = fmt.Errorf("%s: %s", name, last.Problem)
		case last.Finished:
		case ctx.Err() != nil:
			v.problem = context.Cause(ctx)
		case closed(v.ready):
			v.problem = fmt.Errorf("%s crashed or lost its connection (ccloudvm: %s)", name, exitText(exit))
		default:
			v.problem = fmt.Errorf("%s did not start (ccloudvm: %s); its messages above give the cause", name, exitText(exit))
		}
	}()
	return v, nil
}

func exitText(err error) string {
	if err == nil {
		return "exit status 0"
	}
	return err.Error()
}

func closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// read handles the worker's messages until its output ends, and returns the one with Finished.
func (v *vm) read(out io.Reader, journal io.Writer) (last message) {
	// Until the first message, ccloudvm's own deadlines apply.
	silence := time.AfterFunc(silenceLimit, func() { v.stop(fmt.Errorf("%s hung: it sent nothing for %v", v.name, silenceLimit)) })
	silence.Stop()
	defer silence.Stop()
	lines := bufio.NewScanner(out)
	lines.Buffer(nil, maxMessageBytes)
	for lines.Scan() {
		silence.Reset(silenceLimit)
		var m message
		switch err := json.Unmarshal(lines.Bytes(), &m); {
		case err != nil: // such as a greeting of the guest's shell
			fmt.Fprintln(journal, lines.Text())
		case m.Finished:
			last = m
		case m.Ready && !closed(v.ready):
			v.versions = m.Versions
			close(v.ready)
		case m.Outcome != nil:
			v.deliver(m.Test, *m.Outcome)
		default:
			_, _ = io.WriteString(journal, m.Journal) // a full disk must not hide the results
		}
	}
	if err := lines.Err(); err != nil {
		v.stop(fmt.Errorf("cannot read the output of %s: %w", v.name, err))
	}
	return last
}

func (v *vm) deliver(test string, outcome bat.Outcome) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if waiting, found := v.waiting[test]; found {
		delete(v.waiting, test)
		waiting <- outcome
	}
}

// await waits until the cluster runs.
func (v *vm) await() error {
	select {
	case <-v.ready:
		return nil
	case <-v.ended:
		if v.problem == nil {
			return fmt.Errorf("%s ended before its cluster was ready", v.name)
		}
		return v.problem
	}
}

func (v *vm) do(ctx context.Context, e entry) (outcome bat.Outcome) {
	began, result := time.Now(), make(chan bat.Outcome, 1)
	v.mu.Lock()
	v.waiting[e.name()] = result
	v.mu.Unlock()
	fmt.Fprintln(v.input, e.name()) // if this fails, the VM is about to end
	select {
	case outcome = <-result:
	case <-v.ended:
		select {
		case outcome = <-result:
		default:
			outcome = bat.Outcome{Status: bat.Failed, Reason: fmt.Sprintf("no result: %v", v.problem), Took: time.Since(began)}
			if ctx.Err() != nil {
				outcome.Status, outcome.Reason = bat.NotRun, "interrupted"
			}
		}
	}
	outcome.Suite, outcome.Test = e.suite, e.test
	outcome.Log = append([]string{"in " + v.name}, outcome.Log...)
	return outcome
}

func (v *vm) lost() bool { return closed(v.ended) }

func (v *vm) finish(ctx context.Context) error {
	v.input.Close()
	<-v.ended
	if ctx.Err() != nil {
		return nil // the verdict reports the interrupt
	}
	return v.problem
}
