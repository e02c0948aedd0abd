package apiserver_test

import (
	"crypto/tls"
	"encoding/json"
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/stream"
)

// Whatever a page of another site has an operator's browser ask for is refused, on every route that
// there is: also those that come yet.
func TestOtherSitesAreRefusedEverywhere(t *testing.T) {
	a := apiservertest.New(t)
	operator := a.Operator()
	pair, err := tls.LoadX509KeyPair(operator, operator)
	if err != nil {
		t.Fatal(err)
	}
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: a.Authority.Pool(), Certificates: []tls.Certificate{pair}, MinVersion: tls.VersionTLS13}}
	defer transport.CloseIdleConnections()
	ask := func(method, path string, headers ...string) (refused bool, answer string) {
		t.Helper()
		request, err := http.NewRequestWithContext(t.Context(), method, "https://"+a.Address+path, nil)
		if err != nil {
			t.Fatal(err)
		}
		for _, header := range headers {
			name, value, _ := strings.Cut(header, ": ")
			request.Header.Set(name, value)
		}
		response, err := transport.RoundTrip(request)
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		if strings.HasPrefix(response.Header.Get("Content-Type"), "text/event-stream") {
			return false, "a stream" // it has no end
		}
		body, err := io.ReadAll(response.Body)
		if err != nil {
			t.Fatal(err)
		}
		return response.StatusCode == http.StatusForbidden && strings.Contains(string(body), "cross-site"), response.Status + " " + string(body)
	}

	_, text := ask("GET", "/openapi.json")
	var document struct {
		Paths map[string]map[string]any `json:"paths"`
	}
	if err := json.Unmarshal([]byte(text[strings.Index(text, "{"):]), &document); err != nil {
		t.Fatal(err)
	}
	routes := map[string][]string{"/metrics": {"get"}, stream.Path + "x": {"get"}, api.BlobPath + "x": {"get"}, "/openapi.json": {"get"}}
	parameter := regexp.MustCompile(`\{\w+\}`)
	for path, operations := range document.Paths {
		for method := range operations {
			path := parameter.ReplaceAllString(path, "x")
			routes[path] = append(routes[path], method)
		}
	}
	if len(routes) < 40 {
		t.Fatalf("only %d routes are known", len(routes))
	}
	socket := []string{"Connection: Upgrade", "Upgrade: websocket", "Sec-WebSocket-Version: 13", "Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA=="}
	for path, methods := range routes {
		for _, method := range methods {
			method = strings.ToUpper(method)
			for _, headers := range [][]string{
				{"Origin: https://example.org"},
				{"Origin: null"},
				{"Sec-Fetch-Site: cross-site", "Sec-Fetch-Mode: no-cors"},
				{"Sec-Fetch-Site: same-site", "Sec-Fetch-Mode: cors", "Origin: https://" + a.Address},
				append([]string{"Origin: https://example.org"}, socket...),
				append([]string{"Sec-Fetch-Site: cross-site", "Sec-Fetch-Mode: navigate"}, socket...),
			} {
				if refused, answer := ask(method, path, headers...); !refused {
					t.Errorf("%s %s with %q: %s", method, path, headers, answer)
				}
			}
		}
	}
	for _, headers := range [][]string{
		{}, {"Origin: https://" + a.Address}, {"Sec-Fetch-Site: same-origin", "Sec-Fetch-Mode: cors"},
		{"Sec-Fetch-Site: cross-site", "Sec-Fetch-Mode: navigate"}, // somebody follows a link
	} {
		if refused, answer := ask("GET", "/v1/workloads", headers...); refused {
			t.Errorf("GET with %q: %s", headers, answer)
		}
	}
}
