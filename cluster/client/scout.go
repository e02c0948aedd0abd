package client

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"time"
)

// A controller without a quorum takes up to 2 s to refuse a request. So that the client need not
// wait as long for each, it probes the controllers once a request has been pending for probeAfter.
const (
	probeAfter   = 500 * time.Millisecond
	probeTimeout = 1750 * time.Millisecond
)

// scout finds out which controllers serve requests, with a read that costs them little. Requests
// that are slow at the same time share its probes.
type scout struct {
	book      *addressBook
	transport http.RoundTripper
	timeout   time.Duration

	mu     sync.Mutex
	latest map[string]*probe
}

// probe is one question to one controller.
type probe struct {
	address string
	began   time.Time
	done    chan struct{}

	answers, serves bool // valid after done
}

// reusable reports whether a probe is under way, or has succeeded recently.
func (p *probe) reusable() bool {
	select {
	case <-p.done:
		return p.serves && time.Since(p.began) < probeTimeout
	default:
		return true
	}
}

func (s *scout) probe(address, authorization string) *probe {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p := s.latest[address]; p != nil && p.reusable() {
		return p
	}
	if s.latest == nil {
		s.latest = map[string]*probe{}
	}
	p := &probe{address: address, began: time.Now(), done: make(chan struct{})}
	s.latest[address] = p
	go func() {
		defer close(p.done)
		p.answers, p.serves = s.ask(address, authorization)
	}()
	return p
}

func (s *scout) ask(address, authorization string) (answers, serves bool) {
	ctx, cancel := context.WithTimeout(context.Background(), s.timeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, apiRoot(s.book.baseOf(address))+"/caller", nil)
	if err != nil {
		return false, false
	}
	if authorization != "" {
		request.Header.Set("Authorization", authorization)
	}
	response, err := s.transport.RoundTrip(request)
	if err != nil {
		return false, false
	}
	defer response.Body.Close()
	return true, !sendsElsewhere(response)
}

// survey returns the probes on behalf of one request. Its first call starts them.
type survey func() []*probe

func (s *scout) survey(header http.Header, addresses []string) survey {
	authorization := header.Get("Authorization")
	return sync.OnceValue(func() (probes []*probe) {
		for _, address := range addresses {
			probes = append(probes, s.probe(address, authorization))
		}
		return probes
	})
}

// serving returns the first of the candidates that turns out to serve requests, or "".
func (s survey) serving(ctx context.Context, candidates []string) string {
	probes := slices.DeleteFunc(slices.Clone(s()), func(p *probe) bool { return !slices.Contains(candidates, p.address) })
	finished := make(chan *probe, len(probes))
	for _, p := range probes {
		go func() {
			<-p.done
			finished <- p
		}()
	}
	for range probes {
		select {
		case p := <-finished:
			if p.serves {
				return p.address
			}
		case <-ctx.Done():
			return ""
		}
	}
	return ""
}

// silent returns the addresses whose probes have ended without an answer.
func (s survey) silent() (addresses []string) {
	for _, p := range s() {
		select {
		case <-p.done:
			if !p.answers {
				addresses = append(addresses, p.address)
			}
		default:
		}
	}
	return addresses
}
