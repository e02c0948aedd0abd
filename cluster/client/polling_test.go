package client

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ciaocloud/ciao/internal/require"
)

// slowDeletion is a server with one volume, which disappears at a given time.
type slowDeletion struct {
	gone     time.Time
	requests map[string]int // by method
}

func (s slowDeletion) RoundTrip(request *http.Request) (*http.Response, error) {
	s.requests[request.Method]++
	body := `{"items": [{"id": "data"}]}`
	if time.Now().After(s.gone) {
		body = `{"items": []}`
	}
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader(body))}, nil
}

func TestSlowDeletionOfVolumesSendsFewRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := slowDeletion{time.Now().Add(10 * time.Minute), map[string]int{}}
		c := &Client{book: bookOf(t, "controller"), http: &http.Client{Transport: server}, renewal: &renewal{}}
		require.NoError(t, c.DeleteVolumes(t.Context()))
		if late := time.Since(server.gone); late > longestPause {
			t.Errorf("DeleteVolumes returned %v after the volume was deleted, want at most %v", late, longestPause)
		}
		if server.requests[http.MethodDelete] != 1 || server.requests[http.MethodGet] > 600 {
			t.Errorf("requests: %v; want one DELETE, and at most one GET per second", server.requests)
		}
	})
}
