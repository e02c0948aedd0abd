package operation

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster/deploy"
	"github.com/ciaocloud/ciao/cluster/deploy/project"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/clip"
)

// Bounds of what is kept of an operation's events.
const (
	maxLines = 100
	maxText  = 2000 // bytes
)

// Progress is the state of an operation.
type Progress struct {
	Request
	Started, Ended time.Time
	Err            error // why it has failed

	// Statuses has the last reported status of each service, by its name within the project.
	Statuses        map[string]string
	Pulls           []project.Pull
	Routes          []string // what each awaited route waits for
	Notes, Warnings []string
	Log             []project.LogLine // the last lines of the service that has failed
}

// Running reports whether the operation has not ended yet.
func (p *Progress) Running() bool { return p.Ended.IsZero() }

func (p *Progress) observe(event deploy.Event) {
	switch e := event.(type) {
	case project.StatusChanged:
		p.setStatus(e.Service, e.Status)
	case deploy.ServiceChanged:
		p.setStatus(nouns.LocalName(e.Service), e.Service.Status())
	case project.Stopping:
		p.setStatus(e.Service, strings.TrimSuffix("stopping: "+e.Reason, ": "))
	case project.Starting:
		p.Pulls = slices.Clone(e.Pulls)
	case project.Settled:
		p.Pulls = nil
	case project.LogLine:
		p.Log = add(p.Log, project.LogLine{Service: e.Service, Text: bounded(e.Text)})
	case project.Deleted:
		p.Notes = add(p.Notes, bounded("deleted "+string(e.Kind)+": "+strings.Join(e.Names, ", ")))
	case project.DeletionRefused:
		p.Warnings = add(p.Warnings, bounded("kept "+e.Text))
	case deploy.RouteAwaited:
		p.Routes = add(p.Routes, bounded(nouns.RouteStatus(e.Route)))
	case deploy.Note:
		p.Notes = add(p.Notes, bounded(e.Text))
	case deploy.Warning:
		p.Warnings = add(p.Warnings, bounded(e.Text))
	}
}

func (p *Progress) setStatus(service, status string) {
	if p.Statuses == nil {
		p.Statuses = map[string]string{}
	}
	p.Statuses[service] = bounded(status)
}

func add[T any](lines []T, line T) []T {
	if len(lines) >= maxLines {
		return lines
	}
	return append(lines, line)
}

func bounded(text string) string { return clip.Bytes(text, maxText, "…") }

// clone may share the slices, whose elements never change.
func (p Progress) clone() *Progress {
	p.Statuses = maps.Clone(p.Statuses)
	return &p
}
