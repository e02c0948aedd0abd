package apiserver_test

import (
	"crypto/tls"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
)

// TestStrangersReachJoiningAlone: without a certificate there is one operation, which reads little.
func TestStrangersReachJoiningAlone(t *testing.T) {
	a := apiservertest.New(t)
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: a.Authority.Pool(), MinVersion: tls.VersionTLS13}}
	defer transport.CloseIdleConnections()
	for _, test := range []struct {
		method, path, body string
		status             int
	}{
		{"POST", "/v1/join", `{"secret":"` + strings.Repeat("A", 26) + `","name":"a","request":"b","time":"2026-03-04T12:00:00Z","new":1}`, http.StatusForbidden},
		{"POST", "/v1/join", `{"secret":"a"}`, http.StatusUnprocessableEntity},
		{"POST", "/v1/join", `{"secret":"` + strings.Repeat("A", 20<<10) + `"}`, http.StatusRequestEntityTooLarge},
		{"GET", "/v1/join", "", http.StatusUnauthorized},
		{"POST", "/v1/tokens", "{}", http.StatusUnauthorized},
		{"POST", "/v1/join/../tokens", "{}", http.StatusUnauthorized},
	} {
		request, err := http.NewRequestWithContext(t.Context(), test.method, "https://"+a.Address+test.path, strings.NewReader(test.body))
		if err != nil {
			t.Fatal(err)
		}
		request.Header.Set("Content-Type", "application/json")
		answer, err := transport.RoundTrip(request)
		if err != nil {
			t.Fatal(err)
		}
		text, err := io.ReadAll(answer.Body)
		answer.Body.Close()
		if err != nil || answer.StatusCode != test.status && answer.StatusCode/100 != 3 {
			t.Errorf("%s %s %.40s: %s %s%v; want %d", test.method, test.path, test.body, answer.Status, text, err, test.status)
		}
	}
}
