package create

import (
	"fmt"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
)

// phases are the parts of a creation. They are timed, kept with the instance and shown to the user.
// Work on the host says so:
//
//	c.phases.begin("disk") // which ends the phase before
//
// What the guest reports comes by pass.
type phases struct {
	report instance.Report
	list   []ccloudvm.Phase
	since  time.Time // when the last phase began
	inTask time.Time // when its last task began; zero: none is under way
}

func (p *phases) begin(name string) {
	p.pass(instance.Event{Kind: instance.PhaseBegins, Text: name, Time: time.Now()})
}

func (p *phases) say(kind instance.EventKind, format string, args ...any) {
	p.pass(instance.Event{Kind: kind, Text: fmt.Sprintf(format, args...), Time: time.Now()})
}

// pass takes an event in and reports it. The beginning of a phase ends the one before, and so does
// that of a task.
func (p *phases) pass(e instance.Event) {
	switch e.Kind {
	case instance.PhaseBegins:
		p.endAt(e.Time, false)
		p.list = append(p.list, ccloudvm.Phase{Name: e.Text})
		p.since = e.Time
	case instance.TaskBegins:
		p.endTask(e.Time, false)
		if n := len(p.list); n > 0 {
			p.list[n-1].Tasks = append(p.list[n-1].Tasks, ccloudvm.Phase{Name: e.Text})
			p.inTask = e.Time
		}
	case instance.TaskSucceeded, instance.TaskFailed:
		p.endTask(e.Time, e.Kind == instance.TaskFailed)
	}
	if p.report != nil {
		p.report(e)
	}
}

// end ends the phase under way, and says whether the creation failed in it.
func (p *phases) end(failed bool) { p.endAt(time.Now(), failed) }

func (p *phases) endAt(t time.Time, failed bool) {
	p.endTask(t, failed)
	if n := len(p.list); n > 0 && p.list[n-1].Duration == 0 {
		p.list[n-1].Duration, p.list[n-1].Failed = max(t.Sub(p.since), 1), failed
	}
}

func (p *phases) endTask(t time.Time, failed bool) {
	if p.inTask.IsZero() {
		return
	}
	tasks := p.list[len(p.list)-1].Tasks
	last := &tasks[len(tasks)-1]
	last.Duration, last.Failed = max(t.Sub(p.inTask), 1), failed
	p.inTask = time.Time{}
}

// current is the phase under way.
func (p *phases) current() string {
	if len(p.list) == 0 {
		return "start"
	}
	return p.list[len(p.list)-1].Name
}
