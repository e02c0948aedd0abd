package apiserver

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/ciaocloud/ciao/cluster"
)

// refuseIgnored returns an error if huma would ignore part of a request that changes something. An
// ignored filter widens a deletion, and an ignored option such as dry_run misleads the caller.
// Reads are exempt, because released clients send them with empty and undeclared parameters.
func refuseIgnored(op *huma.Operation, r *http.Request) error {
	if op.Method == http.MethodGet {
		return nil
	}
	query, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return fmt.Errorf("%w: the query is malformed (%w); separate parameters with &, and percent-encode their values", cluster.ErrInvalid, err)
	}
	for pair := range strings.SplitSeq(r.URL.RawQuery, "&") {
		if problem := parameterProblem(op, query, pair); problem != "" {
			name, _, _ := strings.Cut(pair, "=")
			return fmt.Errorf("%w: the query parameter %.64q %s", cluster.ErrInvalid, name, problem)
		}
	}
	if op.RequestBody == nil && hasContent(r.Body) {
		return fmt.Errorf("%w: this operation takes no body; put its parameters into the URL's query", cluster.ErrInvalid)
	}
	return nil
}

// parameterProblem says what is wrong with one NAME=VALUE pair of a well-formed query, if anything.
func parameterProblem(op *huma.Operation, query url.Values, pair string) string {
	name, value, hasValue := strings.Cut(pair, "=")
	name, _ = url.QueryUnescape(name)
	value, _ = url.QueryUnescape(value)
	blank := strings.TrimSpace(value) == ""

	var declared *huma.Param
	var names []string
	for _, p := range op.Parameters {
		if p.In == "query" {
			if names = append(names, p.Name); p.Name == name {
				declared = p
			}
		}
	}
	// Package client adds these two even if the operation has no use for them.
	fromClient := name == "tenant" && !blank || pair == "purge=true" && op.Method == http.MethodDelete
	switch {
	case pair == "", declared == nil && fromClient:
	case declared == nil:
		return "is unknown; this operation takes " + cmp.Or(strings.Join(names, ", "), "none")
	case blank && (hasValue || declared.Schema.Type != huma.TypeBoolean): // a bare boolean is true
		return "is empty; give it a value, or omit it"
	case len(query[name]) > 1 && (declared.Explode == nil || !*declared.Explode):
		return "is repeated; give it once"
	}
	return ""
}

// hasContent reports whether a body is more than the placeholder that some HTTP libraries send.
func hasContent(body io.Reader) bool {
	const limit = 64
	data, err := io.ReadAll(io.LimitReader(body, limit))
	return err != nil || len(data) == limit || !slices.Contains([]string{"", "{}", "null"}, strings.TrimSpace(string(data)))
}

// collapses reports whether the path of a change has an empty or a dot segment. http.ServeMux would
// redirect it to another resource, such as DELETE /v1/instances/. to the whole collection.
func collapses(r *http.Request) bool {
	return r.Method != http.MethodGet && path.Clean(r.URL.EscapedPath()) != r.URL.EscapedPath()
}

func (s *Server) refuseCollapsed(w http.ResponseWriter, r *http.Request) {
	err := fmt.Errorf("%w: a segment of the path is empty, . or ..; put a name or an id there", cluster.ErrNotFound)
	writeProblem(w, s.translate(r.Context(), err))
}
