package live

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"sync"
	"time"
)

// writeTimeout is how long a browser may leave an event unread.
const writeTimeout = 30 * time.Second

const (
	eventStream = "text/event-stream"
	dataField   = "data: "
)

// A Source sends events of its own beside the page's pieces, until ctx ends. An error ends the
// stream, which the browser then opens again.
type Source func(ctx context.Context, stream *Stream) error

// Stream is a response of server-sent events. It is safe for concurrent use.
type Stream struct {
	mu      sync.Mutex
	w       http.ResponseWriter
	control *http.ResponseController
}

// Requested reports whether a request comes from an EventSource.
func Requested(r *http.Request) bool {
	return r.Method == http.MethodGet && r.Header.Get("Accept") == eventStream
}

// Open begins the response.
func Open(w http.ResponseWriter) (*Stream, error) {
	w.Header().Set("Content-Type", eventStream)
	w.Header().Set("X-Accel-Buffering", "no") // nginx would hold events back
	s := &Stream{w: w, control: http.NewResponseController(w)}
	_ = s.control.SetReadDeadline(time.Time{}) // the server's would end the request
	return s, s.write([]byte(": open\n\n"))
}

// LoggedOut is the data of the event "reload" if the browser's session has ended.
const LoggedOut = "logged-out"

// Refuse answers with a single event, because a script cannot see the status of an event stream.
func Refuse(w http.ResponseWriter, name string, data any) {
	if stream, err := Open(w); err == nil {
		_ = stream.Send(name, data) // a browser that has gone cannot be told
	}
}

// Pieces has the browser merge the result of [View.Update] into the page.
func (s *Stream) Pieces(pieces []string) error {
	if len(pieces) == 0 {
		return nil
	}
	return s.Send("pieces", pieces)
}

// Send sends an event with data as JSON. The page's script dispatches it on the document as
// "live", with {name, data} as its detail.
func (s *Stream) Send(name string, data any) error {
	event := bytes.NewBufferString(dataField)
	encoder := json.NewEncoder(event)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode([]any{name, data}); err != nil {
		return err
	}
	event.WriteByte('\n')
	return s.write(event.Bytes())
}

func (s *Stream) write(event []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	_ = s.control.SetWriteDeadline(time.Now().Add(writeTimeout)) // a test's recorder has none
	defer s.control.SetWriteDeadline(time.Time{})
	if _, err := s.w.Write(event); err != nil {
		return err
	}
	return s.control.Flush()
}
