package controllers

import (
	"context"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster/api"
)

// Transport sends a GET request to the controller in its URL, and then to the others if that one
// fails, answers with [api.ElsewhereHeader], or is silent. The first other answer wins. Requests
// that only one controller can serve, such as joining a stream, must not use it.
type Transport struct {
	Base http.RoundTripper
	// All returns the API addresses of all controllers, as host:port.
	All func() []string
	// Patience is how long a silent controller delays the next. Its request continues meanwhile.
	Patience time.Duration
}

// A read of a response body times out after stallFactor × Patience, so that a download from a dead
// controller can resume at another one.
const stallFactor = 10

// outcome is the end of the request to one controller.
type outcome struct {
	index    int
	response *http.Response
	err      error
}

func (o outcome) served() bool {
	return o.response != nil && o.response.Header.Get(api.ElsewhereHeader) == ""
}

func (o outcome) discard() {
	if o.response != nil {
		o.response.Body.Close()
	}
}

// RoundTrip implements http.RoundTripper. If no controller serves the request, it returns a
// refusal, or else the first error.
func (t Transport) RoundTrip(request *http.Request) (*http.Response, error) {
	others := slices.DeleteFunc(slices.Clone(t.All()), func(address string) bool { return address == request.URL.Host })
	if len(others) == 0 || request.Method != http.MethodGet {
		return t.Base.RoundTrip(request)
	}
	addresses := append([]string{request.URL.Host}, others...)
	outcomes := make(chan outcome, len(addresses))
	var cancels []context.CancelFunc // of the requests so far
	var best outcome
	pending := 0
	for !best.served() {
		var next <-chan time.Time
		if index := len(cancels); index < len(addresses) {
			ctx, cancel := context.WithCancel(request.Context())
			cancels, next = append(cancels, cancel), time.After(t.Patience)
			pending++
			go func() {
				response, err := t.Base.RoundTrip(redirect(ctx, request, addresses[index]))
				outcomes <- outcome{index, response, err}
			}()
		} else if pending == 0 {
			break
		}
		select {
		case <-next:
		case o := <-outcomes:
			pending--
			best = better(best, o)
		}
	}
	for index, cancel := range cancels {
		if index != best.index || best.err != nil {
			cancel()
		}
	}
	for range pending {
		(<-outcomes).discard()
	}
	if best.err == nil {
		best.response.Body = cancellingBody{best.response.Body, cancels[best.index], stallFactor * t.Patience}
	}
	return best.response, best.err
}

// better returns the outcome to keep, and discards the other. kept is zero at first.
func better(kept, next outcome) outcome {
	if next.served() || kept.response == nil && (next.err == nil || kept.err == nil) {
		kept, next = next, kept
	}
	next.discard()
	return kept
}

func redirect(ctx context.Context, request *http.Request, address string) *http.Request {
	copied := request.Clone(ctx)
	copied.URL.Host, copied.Host = address, address
	return copied
}

// cancellingBody releases the context of its request when it is closed, or a read stalls.
type cancellingBody struct {
	io.ReadCloser
	cancel context.CancelFunc
	stall  time.Duration
}

func (b cancellingBody) Read(p []byte) (int, error) {
	defer time.AfterFunc(b.stall, b.cancel).Stop()
	return b.ReadCloser.Read(p)
}

func (b cancellingBody) Close() error {
	defer b.cancel()
	return b.ReadCloser.Close()
}
