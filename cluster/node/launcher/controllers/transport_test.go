package controllers_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/node/launcher/controllers"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/internal/wait"
)

// scripted is a cluster whose controllers behave as their names say.
type scripted struct {
	mu    sync.Mutex
	asked []string
	open  atomic.Int32 // bodies
}

func (s *scripted) RoundTrip(r *http.Request) (*http.Response, error) {
	s.mu.Lock()
	s.asked = append(s.asked, r.URL.Host)
	s.mu.Unlock()
	response := &http.Response{StatusCode: http.StatusOK, Header: http.Header{}}
	switch r.URL.Host {
	case "stopped", "demoted":
		return nil, errors.New(r.URL.Host)
	case "dead":
		<-r.Context().Done()
		return nil, r.Context().Err()
	case "slow":
		if err := wait.Sleep(r.Context(), 5*time.Second); err != nil {
			return nil, err
		}
	case "minority":
		response.StatusCode = http.StatusServiceUnavailable
		response.Header.Set(api.ElsewhereHeader, "no-quorum")
	case "forbidding":
		response.StatusCode = http.StatusForbidden
	}
	s.open.Add(1)
	response.Body = body{strings.NewReader(r.URL.Host), r.Context(), s, r.URL.Host == "dying"}
	return response, nil
}

// body fails like a real one once its request is cancelled.
type body struct {
	text   io.Reader
	ctx    context.Context
	of     *scripted
	stalls bool
}

func (b body) Read(p []byte) (int, error) {
	if b.stalls {
		<-b.ctx.Done()
	}
	if err := b.ctx.Err(); err != nil {
		return 0, err
	}
	return b.text.Read(p)
}

func (b body) Close() error {
	b.of.open.Add(-1)
	return nil
}

func TestTransport(t *testing.T) {
	for name, c := range map[string]struct {
		method, first, all string
		asked, want        string // want is the body, or the error
		took               time.Duration
	}{
		"the first serves":      {first: "up", all: "dead up", asked: "up", want: "up"},
		"its refusal is final":  {first: "forbidding", all: "up", asked: "forbidding", want: "forbidding"},
		"failures cost no time": {first: "stopped", all: "minority stopped up dead", asked: "stopped minority up", want: "up"},
		"a dead machine":        {first: "dead", all: "dead up", asked: "dead up", want: "up", took: time.Second},
		"it dies in the body":   {first: "dying", all: "up", asked: "dying", want: "context canceled", took: 10 * time.Second},
		"the only one is slow":  {first: "slow", all: "dead minority", asked: "slow dead minority", want: "slow", took: 5 * time.Second},
		"none has a quorum":     {first: "stopped", all: "minority demoted", asked: "stopped minority demoted", want: "minority"},
		"none listens":          {first: "stopped", all: "demoted", asked: "stopped demoted", want: "stopped"},
		"the caller gives up":   {first: "dead", all: "stopped", asked: "dead stopped", want: "stopped", took: time.Minute},
		"a write is sent once":  {method: http.MethodPost, first: "stopped", all: "up", asked: "stopped", want: "stopped"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				request, err := http.NewRequestWithContext(ctx, c.method, "https://"+c.first+"/v1/blobs/x", nil)
				require.NoError(t, err)
				base, start := &scripted{}, time.Now()
				transport := controllers.Transport{Base: base, All: func() []string { return strings.Fields(c.all) }, Patience: time.Second}
				var got string
				if response, err := transport.RoundTrip(request); err != nil {
					got = err.Error()
				} else {
					data, err := io.ReadAll(response.Body)
					require.NoError(t, response.Body.Close())
					if got = string(data); err != nil {
						got = err.Error()
					}
				}
				if asked := strings.Join(base.asked, " "); got != c.want || asked != c.asked || time.Since(start) != c.took {
					t.Errorf("got %q after %v from %q, want %q after %v from %q", got, time.Since(start), asked, c.want, c.took, c.asked)
				}
				if open := base.open.Load(); open != 0 {
					t.Errorf("%d bodies are open", open)
				}
			})
		})
	}
}
