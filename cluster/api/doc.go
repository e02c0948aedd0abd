// Package api defines the requests, answers and errors of ciao's HTTP API. A caller sees and
// changes only what the client certificate allows, and a change with If-Match is refused if
// somebody else was faster. Each noun has its own file; a running controller serves the OpenAPI
// document.
//
// Resources are below /v1, as JSON over HTTPS on port 8889. The Organization of a certificate has
// the ids of its tenants, or admin. Only a machine that joins the cluster needs no certificate. A
// request acts for the tenant in its query parameter tenant. With a single tenant the parameter is
// optional; an operator who omits it sees all tenants. What the caller may not see is not found.
//
// Everything that can be changed has an ETag (RFC 9110, section 13.1.1). Lists are {"items": […],
// "next": …}. Errors are problem details (RFC 9457) with the error's class as code. Changes arrive
// as server-sent events (WHATWG HTML, section 9.2) at /v1/watch.
package api

// Version is the prefix of every path.
const Version = "/v1"

// Admin is the Organization of an operator's certificate.
const Admin = "admin"

// List is the answer to a list request. Next is empty on the last page.
type List[T any] struct {
	Items []T    `json:"items" nullable:"false"`
	Next  string `json:"next"`
	Total int    `json:"total,omitempty" doc:"number of items on all pages; only if the request has search, sort or offset"`
}
