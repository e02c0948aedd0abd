// Package agenttest mocks the Anthropic Messages, OpenAI Responses and Gemini APIs, well enough to
// run real coding agents in tests.
//
// The model has one rule. If the user's latest message contains "run: COMMAND", the model calls the
// agent's shell tool once with the rest of that line. Every other answer is a text with [Done].
package agenttest

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"
)

// Hosts are the names of the real APIs.
var Hosts = []string{"api.anthropic.com", "api.openai.com", "generativelanguage.googleapis.com"}

const maxBody = 32 << 20

// A Request is an HTTP request to the API, or a message on one of its WebSockets.
type Request struct {
	Time       time.Time
	Method     string
	Host, Path string
	Key        string // as the client sent it, or ""
	Body       []byte
}

// API is the handler for all three APIs. It routes by the end of the path, so it also serves as a
// gateway under any host name and prefix.
type API struct {
	Key string // the only accepted key

	mu       sync.Mutex
	requests []Request
}

// Requests returns all requests so far, including those with a wrong key, oldest first.
func (a *API) Requests() []Request {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Clone(a.requests)
}

func (a *API) record(r *http.Request, body []byte) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.requests = append(a.requests, Request{time.Now(), r.Method, r.Host, r.URL.Path, keyOf(r), body})
}

func keyOf(r *http.Request) string {
	for _, header := range []string{"X-Api-Key", "X-Goog-Api-Key", "Authorization"} {
		if value := r.Header.Get(header); value != "" {
			return strings.TrimPrefix(value, "Bearer ")
		}
	}
	return ""
}

func (a *API) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxBody))
	a.record(r, body)
	ends := func(suffix string) bool { return strings.HasSuffix(r.URL.Path, suffix) }
	switch {
	case err != nil:
	case ends("/api/hello"): // Claude Code's connectivity check has no key
		writeJSON(w, object{"message": "hello"})
	case a.Key == "" || keyOf(r) != a.Key:
		writeError(w, http.StatusUnauthorized, "authentication_error", "the mock API does not accept this key")
	case ends("/messages"):
		err = serveMessages(w, body)
	case ends("/responses") && r.Method == http.MethodGet:
		a.serveResponsesSocket(w, r)
	case ends("/responses"):
		err = serveResponses(w, body)
	case ends(":generateContent"), ends(":streamGenerateContent"):
		err = serveGemini(w, body, ends(":streamGenerateContent"))
	case ends("/count_tokens"), ends(":countTokens"):
		writeJSON(w, object{"input_tokens": 1, "totalTokens": 1})
	default:
		writeError(w, http.StatusNotFound, "not_found_error", "the mock API has no such endpoint")
	}
	if err != nil {
		writeError(w, http.StatusBadRequest, "invalid_request_error", err.Error())
	}
}

type object = map[string]any

func marshal(value any) string {
	data, _ := json.Marshal(value) // all values are plain data
	return string(data)
}

func writeJSON(w http.ResponseWriter, value any) {
	w.Header().Set("Content-Type", "application/json")
	fmt.Fprint(w, marshal(value))
}

// writeError writes a body that the clients of all three APIs can read.
func writeError(w http.ResponseWriter, status int, kind, message string) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("X-Should-Retry", "false")
	w.WriteHeader(status)
	fmt.Fprint(w, marshal(object{"type": "error", "error": object{"type": kind, "message": message}}))
}

// writeEvents writes server-sent events, each named after its type if it has one.
func writeEvents(w http.ResponseWriter, events ...object) {
	w.Header().Set("Content-Type", "text/event-stream")
	for _, event := range events {
		if name, ok := event["type"]; ok {
			fmt.Fprintf(w, "event: %s\n", name)
		}
		fmt.Fprintf(w, "data: %s\n\n", marshal(event))
	}
}
