package httplimit

import (
	"io"
	"net/http"
	"time"
)

// perByte is the waiting time that each byte of a body earns: the lowest rate is 1 KiB a second.
const perByte = time.Second / 1024

// SlowWriters fails the reading of a request's body when the client falls behind the lowest rate by
// the given time. Unlike http.Server.ReadTimeout, it lets an upload of any size through.
func SlowWriters(next http.Handler, patience time.Duration) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ContentLength != 0 {
			body := &patientBody{ReadCloser: r.Body, control: http.NewResponseController(w), patience: patience, left: patience, http1: r.ProtoMajor == 1}
			body.rest()
			r = r.WithContext(r.Context()) // the server must keep seeing its own body
			r.Body = body
		}
		next.ServeHTTP(w, r)
	})
}

// patientBody counts only the time that it waits for the client.
type patientBody struct {
	io.ReadCloser
	control        *http.ResponseController
	patience, left time.Duration
	http1          bool
	err            error
}

func (b *patientBody) Read(p []byte) (n int, err error) {
	if b.err != nil {
		return 0, b.err
	}
	began := time.Now()
	_ = b.control.SetReadDeadline(began.Add(b.left)) // if the connection is closed, Read says so
	n, b.err = b.ReadCloser.Read(p)
	b.left = min(b.patience, b.left-time.Since(began)+time.Duration(n)*perByte)
	b.rest()
	return n, b.err
}

// rest sets the deadline between reads. HTTP/1 needs one, because the server drains an unread body.
// Over HTTP/2 it would end a request whose handler is busy.
func (b *patientBody) rest() {
	var deadline time.Time
	if b.http1 && b.err != io.EOF {
		deadline = time.Now().Add(b.left)
	}
	_ = b.control.SetReadDeadline(deadline)
}
