package web

import (
	"context"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster/client"
)

const (
	heartbeat = time.Second             // of probes, and of each stream; live.js waits for three
	overdue   = 1500 * time.Millisecond // a probe that takes longer counts as unanswered
)

// pulse probes the controller for all open pages together. A watch cannot tell: it reconnects
// silently, and takes half a minute to notice a controller that hangs.
type pulse struct {
	mu              sync.Mutex
	began           time.Time // of the last probe
	pending, failed bool
}

// answers reports whether the controller answers, without waiting for it. A refusal is an answer.
func (p *pulse) answers(c *client.Client) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	age := time.Since(p.began)
	if p.pending {
		p.failed = p.failed || age > overdue
	} else if age > heartbeat/2 {
		// The result of a probe from before a time without pages says nothing.
		p.began, p.pending, p.failed = time.Now(), true, p.failed && age < longestPause
		go p.probe(c)
	}
	return !p.failed
}

func (p *pulse) probe(c *client.Client) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*heartbeat)
	defer cancel()
	_, err := c.ForTenant("").Caller(ctx)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pending, p.failed = false, transient(err)
}
