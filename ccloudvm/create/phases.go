package create

import (
	"fmt"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
)

// phases records the phases of a creation and their times, and reports them to the user. Work on
// the host calls begin; the guest's reports arrive through pass.
type phases struct {
	report instance.Report
	list   []ccloudvm.Phase
	since  time.Time // when the last phase began
	inTask time.Time // when its last task began; zero if none is running
}

func (p *phases) begin(name string) {
	p.pass(instance.Event{Kind: instance.PhaseBegins, Text: name, Time: time.Now()})
}

func (p *phases) say(kind instance.EventKind, format string, args ...any) {
	p.pass(instance.Event{Kind: kind, Text: fmt.Sprintf(format, args...), Time: time.Now()})
}

// pass records an event and reports it. A new phase ends the previous phase, and a new task the
// previous task.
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

// end ends the current phase.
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

// current returns the name of the current phase.
func (p *phases) current() string {
	if len(p.list) == 0 {
		return "start"
	}
	return p.list[len(p.list)-1].Name
}
