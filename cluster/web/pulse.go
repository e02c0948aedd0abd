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

// pulses has one pulse for each session with open pages. A probe waits behind its tenant's other
// requests, so a busy tenant's result must not count for others.
type pulses struct {
	mu        sync.Mutex
	bySession map[string]*pulse
}

func (all *pulses) of(session string) *pulse {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.bySession[session] == nil {
		kept := map[string]*pulse{session: {}}
		for other, p := range all.bySession {
			if !p.unused() {
				kept[other] = p
			}
		}
		all.bySession = kept
	}
	return all.bySession[session]
}

func (p *pulse) unused() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return time.Since(p.began) > time.Minute
}

// pulse probes the controller for several pages together. A watch cannot tell: it reconnects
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
