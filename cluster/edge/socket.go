package edge

import (
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	"github.com/ciaocloud/ciao/cluster/edge/peer"
	"github.com/ciaocloud/ciao/internal/wait"
)

// maxCommand bounds a request on the socket. It is generous, so that validation names the bound.
const maxCommand = 16 * edgeapi.MaxMessage

// serveSocket answers [Client] until ctx ends.
func (m *member) serveSocket(ctx context.Context, listener net.Listener) error {
	routes := http.NewServeMux()
	command(routes, "run", func(ctx context.Context, r edgeapi.Run, out *frames) ([]edgeapi.Status, error) {
		return m.runContainers(ctx, r, out.progress)
	})
	command(routes, "list", func(ctx context.Context, _ none, _ *frames) ([]edgeapi.Status, error) {
		return m.list(ctx), ctx.Err()
	})
	command(routes, "logs", func(ctx context.Context, r logsRequest, out *frames) (none, error) {
		return none{}, m.logs(ctx, r.Name, r.Options, out)
	})
	command(routes, "stop", func(ctx context.Context, r edgeapi.StopRequest, _ *frames) (none, error) {
		return none{}, m.stop(ctx, r)
	})
	command(routes, "members", func(ctx context.Context, r membersRequest, _ *frames) ([]edgeapi.Member, error) {
		return m.members(ctx, r)
	})
	command(routes, "token", func(_ context.Context, lifetime time.Duration, _ *frames) (string, error) {
		if lifetime != 0 && (lifetime < minTokenLife || lifetime > maxTokenLife) {
			return "", edgeapi.Errorf(cluster.ErrInvalid, "a token must be valid for between a minute and a year, not %s", lifetime)
		}
		return m.membership.Token(lifetime), nil
	})
	command(routes, "exit", func(ctx context.Context, r edgeapi.ExitRequest, out *frames) (none, error) {
		return none{}, m.exit(ctx, r, out.progress)
	})
	return peer.RunServer(ctx, &http.Server{
		Handler:     routes,
		ReadTimeout: maxSilence,
		ErrorLog:    slog.NewLogLogger(m.logger.Handler(), slog.LevelError),
	}, listener)
}

func command[Request, Result any](routes *http.ServeMux, name string, handle func(context.Context, Request, *frames) (Result, error)) {
	routes.HandleFunc("POST /"+name, func(w http.ResponseWriter, r *http.Request) {
		var request Request
		// Reading to the end also makes the server watch for a client that goes away.
		body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxCommand))
		if err == nil {
			err = json.Unmarshal(body, &request)
		}
		out := &frames{w: w, turn: make(chan struct{}, 1)}
		if err != nil {
			_ = out.send(frame{Error: edgeapi.ProblemOf(edgeapi.Errorf(cluster.ErrInvalid, "cannot read the request: %v", err))})
			return
		}
		ctx, cancel := context.WithCancel(r.Context())
		var beating sync.WaitGroup
		beating.Go(func() {
			for wait.Sleep(ctx, heartbeat) == nil {
				_ = out.send(frame{}) // a client that is gone ends ctx
			}
		})
		result, err := handle(ctx, request, out)
		cancel()
		beating.Wait()
		var last frame
		if err == nil {
			last.Result, err = json.Marshal(result)
		}
		switch {
		case err != nil && r.Context().Err() != nil:
			return // the client is gone, or sees the daemon stop
		case err != nil:
			last.Error = edgeapi.ProblemOf(err)
		}
		_ = out.send(last) // nobody is left to tell
	})
}

// frames writes the answer to a command, for several goroutines.
type frames struct {
	w    http.ResponseWriter
	turn chan struct{} // held while writing, which can block for as long as a pager does
}

func (f *frames) send(next frame) error {
	f.turn <- struct{}{}
	defer func() { <-f.turn }()
	if err := json.NewEncoder(f.w).Encode(next); err != nil {
		return err
	}
	return http.NewResponseController(f.w).Flush()
}

func (f *frames) progress(p edgeapi.Progress) { _ = f.send(frame{Progress: &p}) } // as for heartbeats

// Write sends a container's output.
func (f *frames) Write(output []byte) (int, error) {
	if err := f.send(frame{Output: output}); err != nil {
		return 0, err
	}
	return len(output), nil
}
