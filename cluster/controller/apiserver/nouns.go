package apiserver

import (
	"context"
	"net/http"

	"github.com/danielgtaylor/huma/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
)

// serveNoun registers what every noun has: GET /PLURAL, GET and DELETE /PLURAL/{ref}, and its
// changes at /watch. show translates a row into its API type, and leaves out what nobody may read.
func serveNoun[T, O any](s *Server, to audiences, noun *state.Owned[T], show func(T) O) {
	serveReads(s, to, noun, show)
	_, _, remove := operationsOf(noun.Any)
	handleEmpty(s, to.tenants, remove, func(ctx context.Context, in *changeOfTenant) error {
		return usecase.DeleteRow(ctx, s.config.Controller, noun, scopeOf(ctx), in.Ref, in.match()...)
	})
}

// serveReads is serveNoun for a noun whose deletion is a use case of its own.
func serveReads[T, O any](s *Server, to audiences, noun *state.Owned[T], show func(T) O) {
	list, get, _ := operationsOf(noun.Any)
	handle(s, to.tenants, list, listing(rowsOf(s, noun), show))
	handleThing(s, to.tenants, get, findingRow(s, noun), show)
	watchAs(s, usecase.ChangeKind(noun.Any.Kind()), show)
}

// operationsOf declares the standard operations of a noun.
func operationsOf(noun *state.AnyOwned) (list, get, remove huma.Operation) {
	plural := noun.Plural()
	return operation("list-"+plural, http.MethodGet, "/"+plural, "List the "+cluster.Plural(noun.Word())+" that the tenant can use", plural),
		operation("get-"+noun.Kind(), http.MethodGet, "/"+plural+"/{ref}", "Show one "+noun.Word(), plural),
		operation("delete-"+noun.Kind(), http.MethodDelete, "/"+plural+"/{ref}", "Delete one "+noun.Word(), plural)
}

// rowsOf returns the use case that lists a noun's rows.
func rowsOf[T any](s *Server, noun *state.Owned[T]) func(context.Context, string, usecase.Page) ([]T, string, error) {
	return func(ctx context.Context, scope string, p usecase.Page) ([]T, string, error) {
		return usecase.ListRows(ctx, s.config.Controller, noun, scope, p)
	}
}

// findingRow makes the handler that finds one row of a noun.
func findingRow[T any](s *Server, noun *state.Owned[T]) func(context.Context, *ofTenant) (T, error) {
	return func(ctx context.Context, in *ofTenant) (T, error) {
		return usecase.FindRow(ctx, s.config.Controller, noun, scopeOf(ctx), in.Ref)
	}
}

// watchAs says how /watch shows the objects of a kind.
func watchAs[T, O any](s *Server, kind usecase.ChangeKind, show func(T) O) {
	if s.shows == nil {
		s.shows = map[usecase.ChangeKind]func(any) any{}
	}
	s.shows[kind] = func(object any) any { return show(object.(T)) }
}
