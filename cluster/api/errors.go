package api

import (
	"cmp"
	"errors"
	"net/http"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
)

// Problem is an error in an answer of the API (RFC 9457, problem details). Its code names its
// class.
type Problem struct {
	Type   string          `json:"type,omitempty" doc:"always about:blank: the code says more"`
	Title  string          `json:"title" doc:"the text of the status"`
	Status int             `json:"status"`
	Detail string          `json:"detail" doc:"one sentence that says what to do next"`
	Code   string          `json:"code" doc:"class of the error" enum:"invalid,not-found,exists,conflict,not-permitted,over-quota,no-capacity,too-large,unavailable,timeout,internal"`
	Kind   string          `json:"kind,omitempty" doc:"with not-found and exists: the kind of resource, such as instance or ssh-key"`
	Ref    string          `json:"ref,omitempty" doc:"the name or id that was not found, or is taken"`
	Errors []ProblemDetail `json:"errors,omitempty" doc:"the fields that are wrong"`

	Diagnosis cluster.Diagnosis `json:"diagnosis,omitzero" required:"false" doc:"classifies a failed precondition, a missing tenant, the refused change of a service, or the failure to open a repository"`
	Challenge string            `json:"challenge,omitempty" doc:"the password was right; log in with this and a code of the second factor within five minutes"`
}

// ProblemDetail is a problem of one field.
type ProblemDetail struct {
	Path    string `json:"path"`
	Problem string `json:"problem"`
}

func (p *Problem) Error() string { return cmp.Or(p.Detail, p.Title) }

// Unwrap returns the class in package cluster, inside a [cluster.RefError] if there is a Kind.
func (p *Problem) Unwrap() error {
	for _, class := range classes {
		if class.code != p.Code {
			continue
		}
		if p.Kind != "" {
			return &cluster.RefError{Kind: p.Kind, Ref: p.Ref, Err: class.err}
		}
		return cluster.Diagnose(class.err, p.Diagnosis)
	}
	return nil
}

// class is an error class with its code and status.
type class struct {
	err    error
	code   string
	status int
}

// classes are checked in order, because the first one counts if an error has several.
var classes = []class{
	{cluster.ErrOverQuota, "over-quota", http.StatusForbidden},
	{cluster.ErrPermission, "not-permitted", http.StatusForbidden},
	{cluster.ErrNotFound, "not-found", http.StatusNotFound},
	{cluster.ErrExists, "exists", http.StatusConflict},
	{cluster.ErrTooLarge, "too-large", http.StatusRequestEntityTooLarge},
	{cluster.ErrInvalid, "invalid", http.StatusUnprocessableEntity},
	{cluster.ErrNoCapacity, "no-capacity", http.StatusServiceUnavailable},
	{cluster.ErrConflict, "conflict", http.StatusConflict},
	{cluster.ErrTimeout, "timeout", http.StatusGatewayTimeout},
	{cluster.ErrUnavailable, "unavailable", http.StatusServiceUnavailable},
}

// ProblemOf converts an error for the API. It hides the text of an error without a class, because
// that is a fault of the server.
func ProblemOf(err error) *Problem {
	var problem *Problem
	if errors.As(err, &problem) {
		return problem
	}
	for _, class := range classes {
		if errors.Is(err, class.err) {
			return class.problem(err)
		}
	}
	return &Problem{Title: http.StatusText(http.StatusInternalServerError), Status: http.StatusInternalServerError, Code: "internal",
		Detail: "internal error in the controller; an operator can find the cause in the controller's log"}
}

func (c class) problem(err error) *Problem {
	problem := &Problem{
		Title:  http.StatusText(c.status),
		Status: c.status,
		Code:   c.code,
		// The code has the class already, so the sentence need not begin with it.
		Detail: strings.TrimPrefix(err.Error(), c.err.Error()+": "),
		Errors: details(err),

		Diagnosis: cluster.DiagnosisOf(err),
	}
	var about *cluster.RefError
	if errors.As(err, &about) && errors.Is(about, c.err) {
		problem.Kind, problem.Ref = about.Kind, about.Ref
	}
	return problem
}

// CodeOf is the code for a status that does not come from one of our errors.
func CodeOf(status int) string {
	switch status {
	case http.StatusBadRequest, http.StatusUnprocessableEntity, http.StatusUnsupportedMediaType, http.StatusNotAcceptable, http.StatusMethodNotAllowed:
		return "invalid"
	case http.StatusUnauthorized, http.StatusForbidden:
		return "not-permitted"
	case http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusTooManyRequests:
		return "unavailable"
	}
	for _, class := range classes {
		if class.status == status {
			return class.code
		}
	}
	return "internal"
}

func details(err error) []ProblemDetail {
	var problems cluster.Problems
	if !errors.As(err, &problems) {
		return nil
	}
	problems = problems[:min(len(problems), cluster.MaxProblems)]
	out := make([]ProblemDetail, len(problems))
	for i, p := range problems {
		out[i] = ProblemDetail{Path: p.Path, Problem: p.Problem}
	}
	return out
}

// GetStatus returns the HTTP status to the server's framework.
func (p *Problem) GetStatus() int { return p.Status }

// ContentType is the media type of problem details.
func (p *Problem) ContentType(string) string { return "application/problem+json" }

// ProblemTrailer is the HTTP trailer with the Problem, as JSON, that has ended a log.
const ProblemTrailer = "Ciao-Problem"
