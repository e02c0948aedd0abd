package apiserver

import (
	"context"
	"net/http"
	"reflect"
	"strconv"

	"github.com/danielgtaylor/huma/v2"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
)

// operation declares one operation.
func operation(id, method, path, summary, tag string) huma.Operation {
	status := http.StatusOK
	if method == http.MethodPost {
		status = http.StatusCreated
	}
	return huma.Operation{
		OperationID:   id,
		Method:        method,
		Path:          api.Version + path,
		Summary:       summary,
		Tags:          []string{tag},
		DefaultStatus: status,
		MaxBodyBytes:  MaxBody,
	}
}

// action declares a POST that creates nothing.
func action(id, path, summary, tag string) huma.Operation {
	op := operation(id, http.MethodPost, path, summary, tag)
	op.DefaultStatus = http.StatusOK
	return op
}

// handler is the function of an operation without its types. The generic functions below only adapt
// to it, because Go compiles them again for each operation.
type handler func(ctx context.Context, input any) (answer any, err error)

// register registers an operation whose errors are translated.
func register[I, O any](s *Server, a huma.API, operation huma.Operation, do func(context.Context, *I) (*O, error)) {
	mount[I, O](s, a, &operation, func(ctx context.Context, input any) (any, error) { return do(ctx, input.(*I)) })
}

// mount registers a handler that takes an *I and returns an *O.
func mount[I, O any](s *Server, a huma.API, operation *huma.Operation, do handler) {
	do = s.prepare(operation, reflect.TypeFor[I](), reflect.TypeFor[O](), do)
	huma.Register(a, *operation, func(ctx context.Context, input *I) (*O, error) {
		answer, err := do(ctx, input)
		typed, _ := answer.(*O)
		return typed, err
	})
}

// prepare makes an operation known to the audit log, and translates its errors.
func (s *Server) prepare(operation *huma.Operation, input, output reflect.Type, do handler) handler {
	s.learn(*operation, input, output, do)
	return func(ctx context.Context, input any) (any, error) {
		s.noteSubject(callOf(ctx), input)
		answer, err := do(ctx, input)
		if err != nil {
			return nil, s.translate(ctx, err)
		}
		return answer, nil
	}
}

// body is a response with a body. It is not generic, because the compiler emits a copy of
// huma.Register for each pair of input and output types. withBody declares its schema.
type body struct{ Body any }

// empty is a response without one.
type empty struct{}

// withBody declares an operation's failures and the type of its response body.
func withBody(a huma.API, operation huma.Operation, input any, of reflect.Type) *huma.Operation {
	operation.Errors = append(operation.Errors, failures(input)...)
	schema := a.OpenAPI().Components.Schemas.Schema(of, true, operation.OperationID+"Response")
	operation.Responses = map[string]*huma.Response{
		strconv.Itoa(operation.DefaultStatus): {Content: map[string]*huma.MediaType{"application/json": {Schema: schema}}},
	}
	return &operation
}

// handle registers an operation whose response has a body.
func handle[I, O any](s *Server, a huma.API, operation huma.Operation, do func(context.Context, *I) (O, error)) {
	mount[I, body](s, a, withBody(a, operation, (*I)(nil), reflect.TypeFor[O]()), func(ctx context.Context, input any) (any, error) {
		answer, err := do(ctx, input.(*I))
		return &body{answer}, err
	})
}

// handleEmpty registers an operation whose response has no body.
func handleEmpty[I any](s *Server, a huma.API, operation huma.Operation, do func(context.Context, *I) error) {
	operation.DefaultStatus = http.StatusNoContent
	operation.Errors = append(operation.Errors, failures((*I)(nil))...)
	mount[I, empty](s, a, &operation, func(ctx context.Context, input any) (any, error) { return nil, do(ctx, input.(*I)) })
}

// handleTagged registers an operation that returns a mutable resource with its ETag.
func handleTagged[I, O any](s *Server, a huma.API, operation huma.Operation, do func(context.Context, *I) (O, usecase.Tag, error)) {
	mount[I, tagged](s, a, withBody(a, operation, (*I)(nil), reflect.TypeFor[O]()), func(ctx context.Context, input any) (any, error) {
		answer, tag, err := do(ctx, input.(*I))
		return withTag(ctx, answer, tag), err
	})
}

// handleThing registers an operation that converts a use case's result, and derives its ETag.
func handleThing[I, T, O any](s *Server, a huma.API, operation huma.Operation, do func(context.Context, *I) (T, error), show func(T) O) {
	mount[I, tagged](s, a, withBody(a, operation, (*I)(nil), reflect.TypeFor[O]()), func(ctx context.Context, input any) (any, error) {
		found, err := do(ctx, input.(*I))
		return withTag(ctx, show(found), usecase.TagOf(found)), err
	})
}

func withTag(ctx context.Context, answer any, tag usecase.Tag) *tagged {
	if restricted(ctx) { // a tag is a hash of the whole record, so it would confirm guessed passwords
		tag = ""
	}
	return &tagged{entityTag(tag), answer}
}

// ForTenant is the part of an input that selects the tenant.
type ForTenant struct {
	Tenant string `query:"tenant" maxLength:"64" doc:"id or name of the tenant; required if the caller may act for several"`
}

// Page is the part of an input that selects a page of a list.
type Page struct {
	After string `query:"after" maxLength:"64" doc:"the value of next in the previous page"`
	Limit int    `query:"limit" minimum:"0" maximum:"10000" doc:"maximum number of items per page; 0 returns all"`
}

// Named is the part of an input that names one resource.
type Named struct {
	Ref string `path:"ref" maxLength:"253" doc:"id or name"`
}

// creation is the input that creates a tenant's resource.
type creation[T any] struct {
	ForTenant
	Body T
}

// pageOfTenant is the input that lists a tenant's resources.
type pageOfTenant struct {
	ForTenant
	Page
}

// ofTenant is the input that names a tenant's resource.
type ofTenant struct {
	ForTenant
	Named
}

// changeOfTenant is the input of a change to a tenant's resource that has no body.
type changeOfTenant struct {
	ForTenant
	Named
	Matching
}

// changeOfCluster is the same for a resource of the cluster.
type changeOfCluster struct {
	Named
	Matching
}

// listing makes the handler of a use case that lists the resources of a scope.
func listing[T, O any](find func(ctx context.Context, scope string, p usecase.Page) ([]T, string, error), show func(T) O) func(context.Context, *pageOfTenant) (api.List[O], error) {
	return func(ctx context.Context, in *pageOfTenant) (api.List[O], error) {
		found, next, err := find(ctx, scopeOf(ctx), usecase.Page(in.Page))
		return api.List[O]{Items: each(found, show), Next: next}, err
	}
}

// finding makes the handler of a use case that finds one resource.
func finding[T any](find func(ctx context.Context, scope, ref string) (T, error)) func(context.Context, *ofTenant) (T, error) {
	return func(ctx context.Context, in *ofTenant) (T, error) { return find(ctx, scopeOf(ctx), in.Ref) }
}

// changing makes the handler of a use case that changes one resource.
func changing[T any](change func(ctx context.Context, scope, ref string, match ...usecase.Tag) (T, error)) func(context.Context, *changeOfTenant) (T, error) {
	return func(ctx context.Context, in *changeOfTenant) (T, error) {
		return change(ctx, scopeOf(ctx), in.Ref, in.match()...)
	}
}

// deleting makes the handler of a use case that deletes one resource at once.
func deleting(remove func(ctx context.Context, scope, ref string, match ...usecase.Tag) error) func(context.Context, *changeOfTenant) error {
	return func(ctx context.Context, in *changeOfTenant) error {
		return remove(ctx, scopeOf(ctx), in.Ref, in.match()...)
	}
}

// failures are the statuses with which an operation with such an input may be refused.
func failures(input any) []int {
	statuses := []int{http.StatusUnauthorized, http.StatusForbidden, http.StatusNotFound, http.StatusUnprocessableEntity}
	if _, guarded := input.(interface{ match() []usecase.Tag }); guarded {
		statuses = append(statuses, http.StatusPreconditionFailed)
	}
	return statuses
}
