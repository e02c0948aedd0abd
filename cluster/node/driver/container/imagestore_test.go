package container

import (
	"errors"
	"io"
	"net/http"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
)

// The nodes of one machine share its engine, and clean up in parallel.
func TestRemoveImageBesideAnotherRemoval(t *testing.T) {
	for lookup, want := range map[int]error{http.StatusNotFound: nil, http.StatusOK: cluster.ErrUnavailable} {
		images := newImageStore(fakeConnection(t, func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodDelete {
				http.Error(w, "unrecognized image ID", http.StatusInternalServerError)
				return
			}
			w.WriteHeader(lookup)
			io.WriteString(w, "{}")
		}))
		if err := images.removeImage(t.Context(), "site:1"); !errors.Is(err, want) {
			t.Errorf("the image's lookup answers %d: error = %v, want %v", lookup, err, want)
		}
	}
}
