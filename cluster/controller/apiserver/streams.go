package apiserver

import (
	"context"
	"fmt"
	"net/http"
	"strings"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humago"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
	"github.com/ciaocloud/ciao/cluster/stream"
)

func (s *Server) registerStreams(to audiences) {
	s.registerLogs(to)
	register(s, to.tenants, socket("exec", "/instances/{ref}/exec", "Execute a command in an active instance, over a WebSocket", ""), s.exec)
	register(s, to.tenants, socket("join-console", "/instances/{ref}/console", "Connect to the serial console of an active virtual machine, over a WebSocket",
		"The stream ends when the machine stops, not at the end of the input. Only one caller can use a console at a time. "), s.console)
	s.registerOneOffs(to)
	s.registerCopies(to)
	s.registerForwards(to)
}

// socket declares a streaming operation over a WebSocket.
func socket(id, path, summary, description string) huma.Operation {
	op := streaming(id, path, summary)
	op.Description, op.DefaultStatus = description+streamDescription, http.StatusSwitchingProtocols
	return op
}

// streaming declares an operation that reaches into an instance.
func streaming(id, path, summary string) huma.Operation {
	op := operation(id, http.MethodGet, path, summary, "instances")
	op.Metadata = map[string]any{streamed: true}
	op.Errors = []int{http.StatusUnauthorized, http.StatusForbidden, http.StatusNotFound, http.StatusConflict, http.StatusServiceUnavailable, http.StatusGatewayTimeout}
	return op
}

// streamDescription is the protocol of package stream, for peers in other languages.
const streamDescription = "The request asks for a WebSocket (RFC 6455) with the subprotocol ciao-stream-1, over HTTP/1.1. " +
	"Messages are binary: one byte for the channel, then at most 32 KiB of data. From the caller: 0 input (without data: its end), " +
	"3 the terminal's width and height (two bytes each, big-endian). To the caller: 1 output, 2 error output, " +
	"4 that many bytes of input are acknowledged (four bytes, big-endian), 5 the end, as JSON: exit_code, or class and detail of an error. " +
	"At most 128 KiB of input may be unacknowledged."

type execute struct {
	ForTenant
	Named
	Command   []string `query:"command,explode" doc:"the program and its arguments, one parameter for each"`
	Argv      []string `query:"argv,explode" doc:"replaces command; use it with user, directory or env, so that an older controller refuses the request instead of ignoring them"`
	User      string   `query:"user" doc:"run as NAME, UID, NAME:GROUP or UID:GID; containers only"`
	Directory string   `query:"directory" doc:"absolute path of the working directory"`
	Env       []string `query:"env,explode" doc:"NAME=VALUE, one parameter for each variable"`
	Input     bool     `query:"input" doc:"keep standard input open; otherwise the command reads EOF"`
	TTY       bool     `query:"tty" doc:"allocate a terminal, which merges output and error output"`
	Width     int      `query:"width" minimum:"0" maximum:"65535" doc:"terminal size in characters; 0 if unknown"`
	Height    int      `query:"height" minimum:"0" maximum:"65535"`
	Upgrade   string   `header:"Upgrade" doc:"websocket"`
}

// exec joins the user with the node once the node is there: whatever is wrong before is an answer
// like any other.
func (s *Server) exec(ctx context.Context, in *execute) (*huma.StreamResponse, error) {
	if err := wantsSocket(in.Upgrade, "a command is executed", "exec"); err != nil {
		return nil, err
	}
	if len(in.Argv) > 0 {
		in.Command = in.Argv
	}
	node, err := s.config.Controller.OpenExec(ctx, scopeOf(ctx), in.Ref, usecase.ExecRequest{
		Command:     in.Command,
		Input:       in.Input,
		TTY:         in.TTY,
		Size:        cluster.TerminalSize{Width: in.Width, Height: in.Height},
		User:        in.User,
		Directory:   in.Directory,
		Environment: in.Env,
	})
	if err != nil {
		return nil, err
	}
	return s.joined(ctx, node), nil
}

type useConsole struct {
	ForTenant
	Named
	Takeover bool   `query:"takeover" doc:"disconnect the console's current user instead of failing"`
	Upgrade  string `header:"Upgrade" doc:"websocket"`
}

func (s *Server) console(ctx context.Context, in *useConsole) (*huma.StreamResponse, error) {
	if err := wantsSocket(in.Upgrade, "a console is joined", "console"); err != nil {
		return nil, err
	}
	node, err := s.config.Controller.OpenConsole(ctx, scopeOf(ctx), in.Ref, callerOf(ctx).Name, in.Takeover)
	if err != nil {
		return nil, err
	}
	return s.joined(ctx, node), nil
}

func wantsSocket(upgrade, what, command string) error {
	if strings.EqualFold(upgrade, "websocket") {
		return nil
	}
	return fmt.Errorf("%w: %s over a WebSocket: ask for one over HTTP/1.1, or use `ciao %s`", cluster.ErrInvalid, what, command)
}

// joined answers by joining the caller's connection, which is yet to be made, with the node's.
func (s *Server) joined(ctx context.Context, node stream.Conn) *huma.StreamResponse {
	return s.accepted(ctx, node.Close, func(ctx context.Context, user stream.Conn) error { return stream.Join(ctx, user, node) })
}

// accepted returns a response that accepts the caller's WebSocket and passes it to serve. If the
// WebSocket cannot be accepted, it calls abandon instead.
func (s *Server) accepted(ctx context.Context, abandon func(), serve func(context.Context, stream.Conn) error) *huma.StreamResponse {
	caller := callerOf(ctx).Name
	return &huma.StreamResponse{Body: func(answer huma.Context) {
		r, w := humago.Unwrap(answer)
		done, err := s.carried.begin()
		if err != nil {
			abandon()
			s.refuse(w, r, err)
			return
		}
		defer done()
		user, err := stream.Accept(&problemWriter{ResponseWriter: w, detail: "the WebSocket handshake is not valid; use HTTP/1.1 and a client for RFC 6455"}, r)
		if err != nil {
			abandon()
			return
		}
		if err := serve(answer.Context(), user); err != nil {
			s.logger.Debug("stream broken off", "caller", caller, "error", err)
		}
	}}
}

// joinStream lets a node join a stream that was opened for it.
func (s *Server) joinStream(w http.ResponseWriter, r *http.Request, node string) {
	done, err := s.carried.begin()
	if err != nil {
		s.refuse(w, r, err)
		return
	}
	defer done()
	accepted := false
	err = s.config.Controller.JoinStream(r.Context(), node, r.PathValue("id"), stream.SecretOf(r), func() (stream.Conn, error) {
		accepted = true // it has been answered, well or badly
		return stream.Accept(w, r)
	})
	if err != nil && !accepted {
		s.logger.Info("node refused", "node", node, "why", err)
		writeProblem(w, api.ProblemOf(err))
	}
}
