package apiserver

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"

	"github.com/danielgtaylor/huma/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/auth/user"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/status/explain"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
)

// useProblems gives the framework's own errors (bad JSON, unknown keys, values out of range) the
// form of ours. The framework has one constructor for the whole process, so it is set once.
var useProblems = sync.OnceFunc(func() {
	huma.NewError = func(status int, message string, causes ...error) huma.StatusError {
		return frameworkProblem(status, message, causes)
	}
})

func frameworkProblem(status int, message string, causes []error) *api.Problem {
	problem := &api.Problem{Title: http.StatusText(status), Status: status, Code: api.CodeOf(status), Detail: message}
	shown := causes[:min(len(causes), cluster.MaxProblems)]
	for _, cause := range shown {
		var detail *huma.ErrorDetail
		if errors.As(cause, &detail) {
			problem.Errors = append(problem.Errors, api.ProblemDetail{Path: detail.Location, Problem: detail.Message})
			problem.Detail += "; " + detail.Location + ": " + detail.Message
		} else if cause != nil {
			problem.Detail += "; " + cause.Error()
		}
	}
	if more := len(causes) - len(shown); more > 0 {
		problem.Detail += fmt.Sprintf("; and %d more", more)
	}
	return problem
}

// statuses has the errors whose status is not that of their class.
var statuses = map[error]int{
	usecase.ErrChanged:   http.StatusPreconditionFailed,
	user.ErrDenied:       http.StatusUnauthorized,
	explain.ErrThrottled: http.StatusTooManyRequests,
	user.ErrThrottled:    http.StatusTooManyRequests,
}

// translate is the border's one translation of an error.
func (s *Server) translate(ctx context.Context, err error) *api.Problem {
	if errors.Is(err, context.Canceled) {
		err = cluster.ErrUnavailable
	}
	problem := api.ProblemOf(state.Classify(err))
	if problem.Kind == "tenant" && errors.Is(err, cluster.ErrNotFound) && s.config.Controller.StoreInMemory() {
		problem.Detail += "; this cluster's store is in memory, so a restart of the controller deletes all tenants; " +
			"an operator can create them again with `ciao create tenant` or `singlevm setup`"
	}
	for cause, status := range statuses {
		if errors.Is(err, cause) {
			problem.Status, problem.Title = status, http.StatusText(status)
		}
	}
	if challenge, ok := errors.AsType[*user.Challenge](err); ok {
		problem.Challenge = challenge.Token
	}
	if problem.Code == "internal" {
		s.logger.ErrorContext(ctx, "request failed", "caller", callerOf(ctx).Name, "error", err)
	}
	return problem
}

const problemType = "application/problem+json"

// problemWriter replaces the plain-text errors of a library's handler with problems.
type problemWriter struct {
	http.ResponseWriter
	detail string // for a fault of the request
	failed bool
}

func (w *problemWriter) WriteHeader(status int) {
	w.failed = status >= http.StatusBadRequest
	switch {
	case !w.failed:
		w.ResponseWriter.WriteHeader(status)
	case status == http.StatusInternalServerError:
		writeProblem(w.ResponseWriter, frameworkProblem(status, "internal error in the controller; try again", nil))
	default:
		writeProblem(w.ResponseWriter, &api.Problem{Title: http.StatusText(status), Status: status, Code: "invalid", Detail: w.detail})
	}
}

func (w *problemWriter) Write(data []byte) (int, error) {
	if w.failed {
		return len(data), nil
	}
	return w.ResponseWriter.Write(data)
}

// Unwrap is for http.ResponseController.
func (w *problemWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
