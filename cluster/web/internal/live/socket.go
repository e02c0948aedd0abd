package live

import (
	"bytes"
	"context"
	"net/http"

	"github.com/coder/websocket"
)

// SocketRequested reports whether a request is the handshake of a WebSocket. It still is after a
// proxy has dropped the header Upgrade.
func SocketRequested(r *http.Request) bool { return r.Header.Get("Sec-WebSocket-Key") != "" }

// ServeSocket carries the event stream of the request's page over a WebSocket, one event a message.
// Browsers do not count WebSockets among their six HTTP/1.1 connections to a server.
//
// next sees the request of an EventSource, so log-in and limits are the same for both. If it
// answers with anything but an event stream, the socket closes without a message.
func ServeSocket(w http.ResponseWriter, r *http.Request, next http.Handler) {
	conn, err := websocket.Accept(w, r, nil)
	if err != nil {
		return // Accept has answered
	}
	defer conn.CloseNow()
	ctx := conn.CloseRead(r.Context()) // the browser has nothing to send
	r = r.Clone(ctx)
	r.Header.Set("Accept", eventStream)
	next.ServeHTTP(&socket{ctx: ctx, conn: conn, header: http.Header{}}, r)
	_ = conn.Close(websocket.StatusNormalClosure, "") // the browser may have gone
}

// socket is the http.ResponseWriter of a [Stream], which writes each event with one call.
type socket struct {
	ctx    context.Context
	conn   *websocket.Conn
	header http.Header
}

func (s *socket) Header() http.Header { return s.header }
func (s *socket) WriteHeader(int)     {}
func (s *socket) Flush()              {}

func (s *socket) Write(event []byte) (int, error) {
	if s.header.Get("Content-Type") != eventStream {
		return 0, http.ErrBodyNotAllowed
	}
	data, isEvent := bytes.CutPrefix(event, []byte(dataField))
	if !isEvent { // a comment
		return len(event), nil
	}
	ctx, cancel := context.WithTimeout(s.ctx, writeTimeout)
	defer cancel()
	if err := s.conn.Write(ctx, websocket.MessageText, bytes.TrimSpace(data)); err != nil {
		return 0, err
	}
	return len(event), nil
}
