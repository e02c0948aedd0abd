package usecase

import (
	"crypto/rand"
	"crypto/subtle"
	"fmt"
	"sync"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/stream"
	"github.com/ciaocloud/ciao/ssntp"
)

// streams holds the streams that wait for their node, and counts those of each tenant.
type streams struct {
	mu      sync.Mutex
	waiting map[string]*offer
	open    map[allowance]int
}

func newStreams() *streams { return &streams{waiting: map[string]*offer{}, open: map[allowance]int{}} }

// allowance is a bound of one tenant's streams.
type allowance struct {
	tenant, what string
	most         int
}

func allowanceOf(tenant string, open payload.OpenStream) allowance {
	if open.Task {
		return allowance{tenant, "tasks on data", MaxStreams}
	}
	if open.Ingress != nil { // the leader's own streams have no tenant
		return allowance{tenant, "streams to ingress nodes", 4 * MaxStreams}
	}
	if open.Forward != nil {
		return allowance{tenant, "forwarded connections", MaxForwards}
	}
	return allowance{tenant, "logs, commands and copies", MaxStreams}
}

// offer is a stream that waits for its node.
type offer struct {
	id, secret string
	node       string
	counts     allowance
	joined     chan stream.Conn
	failed     chan error    // has room for one
	over       chan struct{} // closed when the user has left
}

// fail ends the wait with an error.
func (o *offer) fail(err error) {
	select {
	case o.failed <- err:
	default: // it has one already
	}
}

// offer reserves one of the tenant's streams.
func (s *streams) offer(node string, counts allowance) (*offer, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open[counts] >= counts.most {
		return nil, fmt.Errorf("%w: the tenant has %d %s open, which is the limit; close one first", cluster.ErrOverQuota, counts.most, counts.what)
	}
	s.open[counts]++
	o := &offer{
		id: uuid.NewString(), secret: rand.Text(), node: node, counts: counts,
		joined: make(chan stream.Conn), failed: make(chan error, 1), over: make(chan struct{}),
	}
	s.waiting[o.id] = o
	return o, nil
}

// claim removes a stream from those that wait, because a secret may be used once.
func (s *streams) claim(node, id, secret string) *offer {
	s.mu.Lock()
	defer s.mu.Unlock()
	o := s.waiting[id]
	if o == nil || o.node != node || subtle.ConstantTimeCompare([]byte(o.secret), []byte(secret)) != 1 {
		return nil
	}
	delete(s.waiting, id)
	return o
}

// end is called once for each offer.
func (s *streams) end(o *offer) {
	close(o.over)
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.waiting, o.id)
	if s.open[o.counts]--; s.open[o.counts] == 0 {
		delete(s.open, o.counts)
	}
}

// refused fails the stream whose command the scheduler could not deliver.
func (s *streams) refused(f ssntp.Frame) error {
	refusal, err := ssntp.ParseRefusal(f.Payload)
	if err != nil || refusal.Operand != ssntp.OpenStream {
		return err
	}
	return payload.Handle(refusal.Payload, func(command payload.OpenStream) {
		s.mu.Lock()
		defer s.mu.Unlock()
		if o := s.waiting[command.Stream]; o != nil {
			o.fail(fmt.Errorf("%w: the instance's node is not connected, or too busy; try again, and see `ciao list nodes` (operator)", cluster.ErrUnavailable))
		}
	})
}

// joined is the connection of a node. Closing it ends the stream.
type joined struct {
	stream.Conn
	end func()
}

// Close implements stream.Conn.
func (j joined) Close() { j.end() }
