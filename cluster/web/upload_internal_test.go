package web

import (
	"errors"
	"io"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

type deadlines struct {
	http.ResponseWriter
	connection net.Conn
}

func (d deadlines) SetReadDeadline(t time.Time) error { return d.connection.SetReadDeadline(t) }

func TestUploadMayBeSlowButNotStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		browser, server := net.Pipe()
		defer browser.Close()
		go func() {
			for range 100 {
				time.Sleep(uploadStall - time.Second)
				_, _ = browser.Write([]byte("x"))
			}
		}()
		body := &uploadBody{body: server, control: http.NewResponseController(deadlines{connection: server}), end: time.Now().Add(uploadTime)}
		if n, _ := io.Copy(io.Discard, body); n != 100 || !errors.Is(body.failure(), cluster.ErrTimeout) {
			t.Errorf("%d bytes arrived before %v", n, body.failure())
		}
	})
}
