package client_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/client"
)

// A released controller ignores unknown parameters, takes a single state, and has no summary.
func TestSearchIsRefusedByAnOlderController(t *testing.T) {
	c := strange(t, func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path != "/v1/instances":
			http.NotFound(w, r)
		case strings.Contains(r.FormValue("state"), ","):
			http.Error(w, `{"status": 422, "code": "invalid", "detail": "validation failed"}`, http.StatusUnprocessableEntity)
		case r.Method == http.MethodDelete:
			t.Errorf("%s deletes instances that do not match the search", r.URL)
		default:
			fmt.Fprint(w, `{"items": [{"name": "db"}], "next": ""}`)
		}
	})
	_, err := c.SearchInstances(t.Context(), client.InstanceFilter{}, client.Query{Search: "web"})
	wants(t, err, cluster.ErrInvalid, "too old to search")
	for _, state := range []string{"", "failed"} {
		_, err = c.DeleteMatchingInstances(t.Context(), client.InstanceFilter{State: state}, "web")
		wants(t, err, cluster.ErrInvalid, "too old to search")
	}
	_, err = c.DeleteMatchingInstances(t.Context(), client.InstanceFilter{}, " ")
	wants(t, err, cluster.ErrInvalid, "is empty")
	_, err = c.DeleteInstances(t.Context(), client.InstanceFilter{Labels: []string{"", "env=test"}})
	wants(t, err, cluster.ErrInvalid, "is empty")
}

// `ciao web` begins with this call.
func TestCallerIsRefusedByAnOlderController(t *testing.T) {
	_, err := strange(t, http.NotFound).Caller(t.Context())
	wants(t, err, cluster.ErrInvalid, "upgrade")
}
