package apiserver

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humago"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
	"github.com/ciaocloud/ciao/cluster/stream"
)

// LogPart is the input that selects a part of a log.
type LogPart struct {
	ForTenant
	Named
	Tail       int       `query:"tail" default:"-1" minimum:"-1" maximum:"1000000000" doc:"number of lines from the end; -1 returns all"`
	Follow     bool      `query:"follow" doc:"follow the log until the instance exits"`
	Since      time.Time `query:"since" doc:"begin at the first line that was printed at this time or later; applied after tail"`
	Timestamps bool      `query:"timestamps" doc:"begin each line with its time in UTC (RFC 3339, nine decimals) and a space"`
	Trailer    bool      `query:"trailer" doc:"if the caller loses the right to the log, or a whole log is incomplete, do not abort the response, but end it with the problem as JSON in the trailer Ciao-Problem"`
}

func (p LogPart) request() usecase.LogsRequest {
	return usecase.LogsRequest{Lines: p.Tail, Follow: p.Follow, Since: p.Since, Timestamps: p.Timestamps}
}

type readLogs struct {
	LogPart
	Whole bool `query:"whole" doc:"fail at the end if some output may have been dropped, instead of marking gaps in the text"`
}

type listLogs struct {
	ForTenant
	Page
	Project  string `query:"project" maxLength:"64" doc:"name"`
	Service  string `query:"service" maxLength:"64" doc:"name"`
	Job      string `query:"job" maxLength:"64" doc:"name"`
	Instance string `query:"instance" maxLength:"64" doc:"id or name"`
}

// logType is that of a log: what a program prints need not be text in UTF-8.
const logType = "text/plain"

func (s *Server) registerLogs(to audiences) {
	const tag = "instances"
	text := func(id, path, summary string) huma.Operation {
		op := streaming(id, path, summary+"; an aborted response is incomplete")
		op.Responses = map[string]*huma.Response{"200": {Description: "OK", Content: map[string]*huma.MediaType{logType: {}}}}
		return op
	}
	register(s, to.tenants, text("read-logs", "/instances/{ref}/logs", "Read an instance's log as plain text"), s.logs)
	register(s, to.tenants, text("read-log", "/logs/{ref}/text", "Read a log by its id, including the output of replaced containers"), s.readLog)
	handle(s, to.tenants, operation("list-logs", http.MethodGet, "/logs", "List the logs of instances, including replaced, moved and deleted ones", tag), s.listLogs)
	handle(s, to.tenants, operation("get-log", http.MethodGet, "/logs/{ref}", "Describe a log by its id", tag), func(ctx context.Context, in *ofTenant) (api.Log, error) {
		l, err := s.config.Controller.FindLog(ctx, scopeOf(ctx), in.Ref)
		return logOf(l), err
	})
}

func (s *Server) listLogs(ctx context.Context, in *listLogs) (api.List[api.Log], error) {
	filter := usecase.LogFilter{Project: in.Project, Service: in.Service, Job: in.Job, Instance: in.Instance}
	found, next, err := s.config.Controller.Logs(ctx, scopeOf(ctx), filter, usecase.Page(in.Page))
	return api.List[api.Log]{Items: each(found, logOf), Next: next}, err
}

func logOf(l usecase.Log) api.Log {
	return api.Log{
		ID: l.ID(), Name: l.Name, Instance: l.Instance, Node: l.Node, Tenant: l.Tenant,
		TenantName: l.Owners.Tenant, Project: l.Owners.Project, Service: l.Owners.Service, Job: l.Owners.Job,
		Ended: l.Ended, State: l.State, Generation: l.Generation, Restarts: l.Restarts,
	}
}

func (s *Server) logs(ctx context.Context, in *readLogs) (*huma.StreamResponse, error) {
	request := in.request()
	request.Whole = in.Whole
	node, err := s.config.Controller.OpenLogs(ctx, scopeOf(ctx), in.Ref, request)
	return s.logResponse(ctx, in.LogPart, node), err
}

func (s *Server) readLog(ctx context.Context, in *LogPart) (*huma.StreamResponse, error) {
	if about := callOf(ctx).subject; about != nil {
		about.name = "" // a collector's records, one for each instance, would push out all others
	}
	node, err := s.config.Controller.OpenLog(ctx, scopeOf(ctx), in.Ref, in.request())
	return s.logResponse(ctx, *in, node), err
}

func (s *Server) logResponse(ctx context.Context, in LogPart, node stream.Conn) *huma.StreamResponse {
	timed := in.request().Timed()
	callOf(ctx).repeating = timed // a client.LogCursor polls and resumes
	if node == nil {
		return nil
	}
	return &huma.StreamResponse{Body: func(answer huma.Context) {
		_, w := humago.Unwrap(answer)
		if timed {
			w.Header().Set(stream.TimedHeader, "true")
		}
		s.printLogs(answer.Context(), w, node, in.Trailer)
	}}
}

// printLogs responds with what the node sends. An error after the first byte aborts the response,
// because a client that has not asked for a trailer would take the log for complete.
func (s *Server) printLogs(ctx context.Context, w http.ResponseWriter, node stream.Conn, trailer bool) {
	log := &logWriter{ResponseController: http.NewResponseController(w), w: w}
	// that of the request's body ends a request over HTTP/1.1; over HTTP/2 there is none
	_ = log.SetReadDeadline(time.Time{})
	_, err := stream.Attend(ctx, node, stream.Terminal{Output: log, Errors: log})
	revoked := stream.Revoked(ctx)
	switch {
	case err == nil:
		log.begin()
	case !log.begun:
		writeProblem(w, s.translate(ctx, cmp.Or(revoked, err)))
	case trailer && (revoked != nil || errors.Is(err, cluster.ErrTooLarge)):
		problem, _ := json.Marshal(s.translate(ctx, cmp.Or(revoked, err))) // it has only strings and numbers
		w.Header().Set(http.TrailerPrefix+api.ProblemTrailer, string(problem))
	default:
		s.logger.Debug("log broken off", "caller", callerOf(ctx).Name, "error", err)
		panic(http.ErrAbortHandler)
	}
}

// logWriter writes an answer's header before the first of its body.
type logWriter struct {
	*http.ResponseController
	w     http.ResponseWriter
	begun bool
}

func (l *logWriter) begin() {
	if !l.begun {
		l.begun = true
		l.w.Header().Set("Content-Type", logType)
		l.w.WriteHeader(http.StatusOK)
	}
}

func (l *logWriter) Write(data []byte) (int, error) {
	l.begin()
	n, err := l.w.Write(data)
	return n, errors.Join(err, l.Flush())
}
