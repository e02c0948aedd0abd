package create

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/wait"
)

// pollEvery is the interval at which files that other processes write are read.
const pollEvery = 100 * time.Millisecond

// The guest reports the phases of its first boot as messages that begin with a mark, besides the
// workload's own tasks. The templates of the cloud-config send them.
const (
	phaseMark         = state.PhaseMark
	cloudInitPhase    = "cloud-init"
	provisioningPhase = state.ProvisioningPhase
	checksPhase       = "checks"
	deferredMark      = "deferred" // the commands must wait until the shares are copied
	stepMark          = "step "    // the command with this number begins
	statusMark        = "status "  // the command that began last has failed
	failedMark        = "failed "  // it was the last one
)

// machine is what provisioning observes of an [instance.Draft].
type machine interface {
	Logs() (events, console string)
	Run() (state.Run, error)
	Supervised() bool
}

// provisioning follows a guest's set-up through all of its boots.
type provisioning struct {
	machine  machine
	name     string
	run      state.Run
	report   instance.Report
	commands []string // the workload's

	events  state.Tail
	console state.Tail
	panics  guest.Panics
	began   time.Time // when the first boot did
	boots   int
	phase   string // of the guest
	// the guest has reported since QEMU started
	booted bool
	// cloud-init writes on the console
	consoled bool

	begun    bool // the workload's commands
	deferred bool // none has run, because the kernel has no 9p
	through  bool // they have all run
	step     int  // the command that began last, or that failed the set-up
	previous int  // the one before
	status   int  // the exit status of the last command
	task     string
	tasks    map[string]bool // the tasks that began, and whether they succeeded
	failed   string          // the task that ended the set-up
	shown    bool            // the log of the failure has been shown
}

func newProvisioning(name string, m machine, report instance.Report) *provisioning {
	p := &provisioning{machine: m, name: name, report: report, tasks: map[string]bool{}}
	p.events.Path, p.console.Path = m.Logs()
	return p
}

// recall replays the reports of an earlier attempt, to learn how far it got.
func (p *provisioning) recall() {
	report := p.report
	p.report = nil
	for before := int64(-1); before != p.events.Offset+p.console.Offset; {
		before = p.events.Offset + p.console.Offset
		p.read()
	}
	p.report, p.failed, p.task, p.phase = report, "", "", ""
}

// errOff means that the guest shut down during or after the workload's commands, as some set-ups
// do.
var errOff = errors.New("the guest shut down at the end of its set-up")

// follow relays the guest's reports until the workload's commands have ended or the guest has
// failed.
func (p *provisioning) follow(ctx context.Context) error {
	p.booted = false
	started := time.Now()
	p.began = cmp.Or(p.began, started)
	boot, whole := instance.Limit(ctx, p.run.BootLimit()), instance.Limit(ctx, p.run.BootLimit()+state.SetUpLimit)
	for {
		if p.read() {
			return p.verdict(ctx)
		}
		if err := p.lost(); err != nil {
			return err
		}
		waited := time.Since(started)
		switch {
		case ctx.Err() != nil:
			return p.interrupted(ctx)
		case !p.booted && waited > boot:
			return ccloudvm.TimeoutError("the guest did not answer within %v; allow more with --timeout, or keep the VM with --keep to read its console", boot)
		case waited > whole:
			return ccloudvm.TimeoutError("the set-up timed out after %v%s; allow more with --timeout", whole, p.where())
		}
		if wait.Sleep(ctx, pollEvery) != nil {
			return p.interrupted(ctx)
		}
	}
}

// interrupted returns the error for a context that has ended.
func (p *provisioning) interrupted(ctx context.Context) error {
	cause := context.Cause(ctx)
	switch {
	case !errors.Is(cause, context.DeadlineExceeded):
		return cause
	case p.panics.Last != "" && !p.booted:
		return ccloudvm.TimeoutError("timed out, because the guest does not boot: %s", p.panics.Last)
	case !p.booted:
		return ccloudvm.TimeoutError("timed out while booting; raise --timeout")
	}
	return ccloudvm.TimeoutError("the set-up timed out%s; raise --timeout", p.where())
}

// where says what the set-up is doing, as the end of a sentence.
func (p *provisioning) where() string {
	switch {
	case p.task != "":
		return fmt.Sprintf(" in the task %q", p.task)
	case p.begun:
		return " in " + p.quote(p.step)
	}
	return ""
}

// quote names a command of the workload.
func (p *provisioning) quote(n int) string {
	if n >= 0 && n < len(p.commands) && brief(p.commands[n]) != "" {
		return "`" + brief(p.commands[n]) + "`"
	}
	return "a command of runcmd"
}

// during relays the guest's reports while work runs.
func (p *provisioning) during(work func() error) error {
	done := make(chan error, 1)
	go func() { done <- work() }()
	tick := time.NewTicker(pollEvery)
	defer tick.Stop()
	for {
		select {
		case err := <-done:
			p.read()
			return err
		case <-tick.C:
			p.read()
		}
	}
}

// await waits for the report of something that has already happened. It may never come, because
// commands can call exit.
func (p *provisioning) await(ctx context.Context, limit time.Duration, here func() bool) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for {
		if p.read(); here() || wait.Sleep(ctx, pollEvery) != nil {
			return
		}
	}
}

// A command's reports and its exit status arrive on different channels.
const (
	successLag = 2 * time.Second
	failureLag = 15 * time.Second // only the report names the task
)

// cut reports whether some of the workload's commands may still have to run.
func (p *provisioning) cut() bool { return p.begun && (!p.through || p.hasFailed()) }

// hasFailed reports whether the last command failed, or a task failed or was interrupted.
func (p *provisioning) hasFailed() bool {
	if p.status != 0 {
		return true
	}
	for _, succeeded := range p.tasks {
		if !succeeded {
			return true
		}
	}
	return false
}

// read handles new reports, and returns true after the final one.
func (p *provisioning) read() (over bool) {
	for _, line := range p.console.Lines() {
		p.panics.Add(line)
		if stage := stageLine.FindSubmatch(line); stage != nil {
			p.consoled = true
			p.stage(string(stage[1]))
		}
	}
	for _, line := range p.events.Lines() {
		var r guest.Report
		if len(line) == 0 || json.Unmarshal(line, &r) != nil {
			continue
		}
		p.booted = true
		over = p.pass(r) || over
	}
	return over
}

func (p *provisioning) say(kind instance.EventKind, text string, at time.Time) {
	if p.report != nil && text != "" {
		p.report(instance.Event{Kind: kind, Text: text, Time: at})
	}
}

// pass handles a report, and returns true if it is the final one.
func (p *provisioning) pass(r guest.Report) (last bool) {
	text, ours := strings.CutPrefix(r.Text, phaseMark)
	switch r.Word {
	case guest.Task:
		p.task, p.tasks[r.Text] = r.Text, false
		p.say(instance.TaskBegins, p.task, r.At)
	case guest.OK:
		p.tasks[p.task] = true
		p.say(instance.TaskSucceeded, p.task, r.At)
		p.task = ""
	case guest.Fail:
		p.failed = cmp.Or(p.failed, p.task, "without a name")
		p.say(instance.TaskFailed, p.task, r.At)
		return true
	case guest.Message:
		if !ours {
			p.say(instance.Message, text, r.At)
			return false
		}
		return p.advance(text, r.At)
	case guest.Finished:
		return true
	}
	return false
}

// advance handles a report of ccloudvm's own scripts: a phase, or the progress of the commands.
func (p *provisioning) advance(text string, at time.Time) (last bool) {
	word, number, numbered := strings.Cut(text, " ")
	if n, err := strconv.Atoi(number); numbered && err == nil && n >= 0 {
		p.command(word+" ", n, at)
		return false
	}
	switch text {
	case checksPhase:
		p.through = true
		return true
	case deferredMark:
		p.deferred = true
		return true
	case provisioningPhase:
		p.begun, p.deferred, p.through, p.status = true, false, false, 0
	case cloudInitPhase:
		p.boots++
	}
	p.enter(text, at)
	return false
}

// command handles a report of step.sh.
func (p *provisioning) command(mark string, n int, at time.Time) {
	switch mark {
	case stepMark:
		p.previous, p.step = p.step, n
		if n < len(p.commands) && p.task == "" {
			p.say(instance.PhaseNote, brief(p.commands[n]), at)
		}
	case statusMark:
		// The last command's failure is an error, and a command that reads $? handles it.
		if next := p.step + 1; next > len(p.commands) || next < len(p.commands) && !strings.Contains(p.commands[next], "$?") {
			p.say(instance.Message, fmt.Sprintf("warning: %s exited with status %d", p.quote(p.step), n), at)
		}
	case failedMark:
		p.step, p.status = p.previous, n
	}
}

// enter begins a phase of the guest, unless it is the current one.
func (p *provisioning) enter(phase string, at time.Time) {
	if p.phase != phase {
		p.phase = phase
		p.say(instance.PhaseBegins, phase, at)
	}
}

// stageLine matches the console line that begins a stage of cloud-init.
var stageLine = regexp.MustCompile(`Cloud-init v\. \S+ running '([a-z:-]+)'`)

// stage reports a stage of cloud-init. The console may lag behind the guest's other reports.
func (p *provisioning) stage(name string) {
	if name == "init-local" {
		p.enter(cloudInitPhase, time.Now())
	}
	if p.phase == cloudInitPhase {
		p.say(instance.TaskBegins, map[string]string{
			"init-local": "local stage", "init": "network stage", "modules:config": "config stage", "modules:final": "final stage",
		}[name], time.Now())
	}
}

// password matches the credentials in a URL.
var password = regexp.MustCompile(`://[^/@\s]+@`)

// brief shortens a command for display. It returns "" for a command that only reports to the host.
func brief(command string) string {
	if told.MatchString(command) {
		return ""
	}
	line, rest, _ := strings.Cut(strings.TrimSpace(password.ReplaceAllString(command, "://")), "\n")
	if runes := []rune(line); len(runes) > 60 || rest != "" {
		line = string(runes[:min(len(runes), 60)]) + " …"
	}
	return plainLine(line)
}

// verdict returns the error of a task that failed, if any.
func (p *provisioning) verdict(ctx context.Context) error {
	if p.failed == "" {
		return nil
	}
	p.showTask(ctx, p.failed)
	return ccloudvm.GuestError(nil, "a task of the workload failed: %s", p.failed)
}

// lost returns why the guest will never be ready, or nil while it still may.
func (p *provisioning) lost() error {
	run, err := p.machine.Run()
	if err != nil || run.ID != p.run.ID {
		return nil
	}
	switch {
	case run.Broken != "":
		return ccloudvm.GuestError(nil, "%s; keep the VM with --keep to read its console", run.Broken)
	case p.begun && run.ShutDown():
		return errOff
	case !run.Ended.IsZero():
		return ccloudvm.GuestError(nil, "the guest stopped before it was ready: %s", run.How)
	case run.Warning != "":
		return &ccloudvm.Error{Class: ccloudvm.ErrHost, Text: run.Warning}
	case !p.machine.Supervised():
		return ccloudvm.GuestError(nil, "the supervisor of %s was killed", p.name)
	}
	return nil
}
