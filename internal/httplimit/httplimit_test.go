package httplimit

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"
)

func TestCounter(t *testing.T) {
	c := Counter{Total: 4, Each: 1, Exempt: netip.Addr.IsLoopback}
	var releases []func()
	for _, step := range []struct {
		client string
		want   bool
	}{
		{"2001:db8::1", true}, {"2001:db8::2", false},
		{"192.0.2.1", true}, {"::ffff:192.0.2.1", false},
		{"127.0.0.1", true}, {"127.0.0.1", true}, {"127.0.0.1", false},
	} {
		release := c.Take(netip.MustParseAddr(step.client))
		if (release != nil) != step.want {
			t.Fatalf("%s got a slot: %t", step.client, !step.want)
		}
		if release != nil {
			releases = append(releases, release, release)
		}
	}
	for _, release := range releases {
		release()
	}
	if c.all != 0 || len(c.held) != 0 {
		t.Errorf("still held: %d, %v", c.all, c.held)
	}
}

// pipes is a listener for fake time.
type pipes chan net.Conn

func (p pipes) Accept() (net.Conn, error) {
	if conn, open := <-p; open {
		return conn, nil
	}
	return nil, net.ErrClosed
}
func (p pipes) Close() error   { close(p); return nil }
func (p pipes) Addr() net.Addr { return &net.TCPAddr{} }

func TestSlowWriters(t *testing.T) {
	const seconds = 100
	for name, test := range map[string]struct {
		path            string
		perSecond, want int
		whole           bool
	}{
		"a long upload":          {"/read", 2048, http.StatusOK, true},
		"a trickle":              {"/read", 10, http.StatusRequestTimeout, false},
		"a trickle nobody reads": {"/", 10, http.StatusOK, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				server := &http.Server{Handler: SlowWriters(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					if r.URL.Path != "/read" {
						return
					}
					if _, err := io.Copy(io.Discard, r.Body); err != nil {
						w.WriteHeader(http.StatusRequestTimeout)
					}
				}), 30*time.Second)}
				listener := make(pipes)
				go server.Serve(listener)
				client, accepted := net.Pipe()
				listener <- accepted
				began := time.Now()
				go func() {
					fmt.Fprintf(client, "POST %s HTTP/1.1\r\nHost: a\r\nContent-Length: %d\r\n\r\n", test.path, seconds*test.perSecond)
					for range seconds {
						time.Sleep(time.Second)
						client.Write(make([]byte, test.perSecond))
					}
				}()
				response, err := http.ReadResponse(bufio.NewReader(client), nil)
				if err != nil || response.StatusCode != test.want || (time.Since(began) >= seconds*time.Second) != test.whole {
					t.Errorf("after %s: %v, %v", time.Since(began), response, err)
				}
				server.Close()
				time.Sleep(seconds * time.Second)
			})
		})
	}
}
