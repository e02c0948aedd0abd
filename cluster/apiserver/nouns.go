package apiserver

import (
	"net/http"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller"
)

// serveNoun registers what every noun has: GET /PLURAL, GET and DELETE /PLURAL/{ref}, and its
// changes at /watch. show translates a row into its API type, and leaves out what nobody may read.
func serveNoun[T, O any](s *Server, to audiences, cases controller.Resources[T], show func(T) O) {
	serveReads(s, to, cases, show)
	plural := cases.Plural()
	remove := operation("delete-"+cases.Kind(), http.MethodDelete, "/"+plural+"/{ref}", "Delete one "+cases.Word(), plural)
	handleEmpty(s, to.tenants, remove, deleting(cases.Delete))
}

// serveReads is serveNoun for a noun whose deletion is a use case of its own.
func serveReads[T, O any](s *Server, to audiences, cases controller.Resources[T], show func(T) O) {
	plural := cases.Plural()
	list := operation("list-"+plural, http.MethodGet, "/"+plural, "List the "+cluster.Plural(cases.Word())+" that the tenant can use", plural)
	get := operation("get-"+cases.Kind(), http.MethodGet, "/"+plural+"/{ref}", "Show one "+cases.Word(), plural)
	handle(s, to.tenants, list, listing(cases.List, show))
	handleThing(s, to.tenants, get, finding(cases.Get), show)
	watchAs(s, controller.ChangeKind(cases.Kind()), show)
}

// watchAs says how /watch shows the objects of a kind.
func watchAs[T, O any](s *Server, kind controller.ChangeKind, show func(T) O) {
	if s.shows == nil {
		s.shows = map[controller.ChangeKind]func(any) any{}
	}
	s.shows[kind] = func(object any) any { return show(object.(T)) }
}
