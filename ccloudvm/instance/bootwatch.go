package instance

import (
	"bytes"
	"cmp"
	"context"
	"os"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/wait"
)

// bootWatch follows a guest that somebody waits for. It reports progress, and names the cause if
// the guest never answers.
type bootWatch struct {
	layout  state.Layout
	record  *state.Record
	console state.Tail
	panics  guest.Panics

	report   Report
	began    time.Time
	stage    string // how far the boot is, according to the console
	noted    string // the last progress note
	advised  bool
	diskFull bool
}

// watchBoot returns a watch that ignores what the console shows of earlier boots.
func watchBoot(l state.Layout, r *state.Record, report Report) *bootWatch {
	w := &bootWatch{layout: l, record: r, report: report, began: time.Now(), console: state.Tail{Path: l.ConsoleLog(r.Name)}}
	if info, err := os.Stat(w.console.Path); err == nil {
		w.console.Offset = info.Size()
	}
	return w
}

// run returns why the guest will never answer, or nil when ctx ends.
func (w *bootWatch) run(ctx context.Context) error {
	name := w.record.Name
	for wait.Sleep(ctx, 2*state.PollEvery) == nil {
		run, _ := w.layout.Run(name)
		hopeless := false
		for _, line := range w.console.Lines() {
			if w.record.Complete && guest.InEmergency(line) {
				return ccloudvm.GuestError(nil, "%s has booted into emergency mode, usually because of an entry in /etc/fstab%s", name, w.record.Hint(state.ConsoleHint(name)))
			}
			w.read(line)
			hopeless = w.panics.Add(line) || hopeless
		}
		switch ended := !run.Ended.IsZero(); {
		case hopeless || ended && w.panics.Last != "":
			return ccloudvm.GuestError(nil, "%s does not boot: %s%s", name, w.panics.Last, w.record.LogsHint())
		case ended && (w.record.Complete || !run.ShutDown()): // a set-up may end with a shutdown
			return ccloudvm.GuestError(nil, "%s stopped before it accepted a login: %s%s", name, run.How, w.record.LogsHint())
		}
		w.progress(run, time.Now())
	}
	return nil
}

// bootStages describes the stages that cloud-init announces on the console.
var bootStages = map[string]string{
	"running 'init-local'": "starting its network",
	"running 'init'":       "starting its services",
	"running 'modules:":    "finishing its boot",
}

// read takes in a line of the console.
func (w *bootWatch) read(line []byte) {
	for mark, stage := range bootStages {
		if bytes.Contains(line, []byte(mark)) {
			w.stage = stage
		}
	}
	if w.record.Complete && !w.diskFull && bytes.Contains(line, []byte("No space left on device")) {
		w.diskFull = true
		// The advice follows later, because the disk may have been enlarged already.
		w.report.say(Message, "%s is booting with a full file system, which takes longer", w.record.Name)
	}
}

// progress says what the guest is doing. It suggests a fault only once SSH is overdue.
func (w *bootWatch) progress(run state.Run, now time.Time) {
	waited, name := now.Sub(w.began), w.record.Name
	if waited < loginPatience || w.advised || w.diskFull {
		return
	}
	booted := run.Accepted
	if run.Woken {
		booted = run.Started
	} else if booted.IsZero() {
		booted = run.Started.Add(run.Stretch(state.BootLimit) / 2)
	}
	if w.advised = min(waited, now.Sub(booted)) > run.Stretch(state.SSHLimit)/2; w.advised {
		w.report.say(Message, "%s still does not answer SSH: unless it is very busy, check its firewall, network and sshd; %s", name, state.ConsoleHint(name))
		return
	}
	note := "waiting for SSH in " + name
	if now.Before(booted) {
		note += ", which is " + cmp.Or(w.stage, "starting")
	}
	if note != w.noted {
		w.noted = note
		w.report.say(PhaseNote, "%s", note)
	}
}
