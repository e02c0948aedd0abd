package usecase

import (
	"maps"
	"sync"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
)

// progress keeps the latest progress report of each starting instance, and publishes reports to
// watchers. Slow watchers miss some.
type progress struct {
	readers sync.Map // from chan Change to the scope of its reader

	mu      sync.Mutex
	latest  map[string]startProgress // by instance
	sweepAt int                      // size of latest at which finished starts are dropped
}

// startProgress is a report, with what identifies its start beside the generation.
type startProgress struct {
	payload.Progress
	node     string
	restarts int
}

func (p startProgress) describes(i cluster.Instance) bool {
	return (i.State == cluster.Scheduled || i.State == cluster.Starting) &&
		i.Generation == p.Generation && i.Node == p.node && i.Restarts == p.restarts
}

// Progress returns the latest progress report of an instance; nil unless it is starting.
func (c *Controller) Progress(i cluster.Instance) *payload.Progress {
	c.progress.mu.Lock()
	defer c.progress.mu.Unlock()
	if latest, ok := c.progress.latest[i.ID]; ok && latest.describes(i) {
		return new(latest.Progress)
	}
	return nil
}

// noteProgress keeps and publishes a node's report about one of its instances.
func (c *Controller) noteProgress(node string, report payload.Progress) {
	r := c.store.Latest()
	instance, err := state.Instances.Get(r, report.Instance)
	if err != nil || instance.Node != node || instance.IsCNCI() {
		return
	}
	report.Step, report.Message = state.Clip(report.Step), state.Clip(report.Message)
	c.progress.keep(r, startProgress{report, node, instance.Restarts})
	c.progress.publish(instance.Tenant, Change{Kind: ChangeProgress, ID: instance.ID, Progress: &report})
}

func (p *progress) keep(r store.Reader, report startProgress) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.latest) >= p.sweepAt {
		maps.DeleteFunc(p.latest, func(id string, old startProgress) bool {
			instance, _ := state.Instances.Get(r, id)
			return !old.describes(instance)
		})
		p.sweepAt = 2*len(p.latest) + 64
	}
	if p.latest == nil {
		p.latest = map[string]startProgress{}
	}
	p.latest[report.Instance] = report
}

func (p *progress) subscribe(scope string) (changes <-chan Change, cancel func()) {
	reader := make(chan Change, 64)
	p.readers.Store(reader, scope)
	return reader, func() { p.readers.Delete(reader) }
}

func (p *progress) publish(tenant string, change Change) {
	for reader, scope := range p.readers.Range {
		if scope != Operator && scope != tenant {
			continue
		}
		select {
		case reader.(chan Change) <- change:
		default:
		}
	}
}
