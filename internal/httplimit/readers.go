// Package httplimit bounds what the clients of an HTTP server can hold open.
package httplimit

import (
	"net/http"
	"time"
)

// onePiece is the most bytes written under one deadline, so that a long response to a slow but
// steady reader is never cut off.
const onePiece = 64 << 10

// SlowReaders ends a response whose reader accepts nothing for the given time. Other streams of an
// HTTP/2 connection are not affected, and an event stream may be silent for any time.
func SlowReaders(next http.Handler, patience time.Duration) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		p := &patientWriter{w, http.NewResponseController(w), patience}
		defer p.limit() // buffers are flushed after the handlers return
		next.ServeHTTP(p, r)
	})
}

// patientWriter has a deadline only while it writes: over HTTP/2, an expired deadline would end a
// silent response.
type patientWriter struct {
	http.ResponseWriter
	control  *http.ResponseController
	patience time.Duration
}

// Setting a deadline fails only on a closed or hijacked connection, which the next write reports.
func (p *patientWriter) limit()   { _ = p.control.SetWriteDeadline(time.Now().Add(p.patience)) }
func (p *patientWriter) unlimit() { _ = p.control.SetWriteDeadline(time.Time{}) }

func (p *patientWriter) Write(data []byte) (written int, err error) {
	defer p.unlimit()
	for {
		p.limit()
		n, err := p.ResponseWriter.Write(data[written:min(len(data), written+onePiece)])
		if written += n; err != nil || written == len(data) {
			return written, err
		}
	}
}

// FlushError is Flush for http.ResponseController.
func (p *patientWriter) FlushError() error {
	p.limit()
	defer p.unlimit()
	return p.control.Flush()
}

// Flush implements http.Flusher.
func (p *patientWriter) Flush() { _ = p.FlushError() }

// Unwrap is for http.ResponseController.
func (p *patientWriter) Unwrap() http.ResponseWriter { return p.ResponseWriter }
