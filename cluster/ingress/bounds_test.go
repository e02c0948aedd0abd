package ingress

import (
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/ingress/routing"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestOversizedHeader(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.blue(routing.Route{Plain: true}, r.instance("a", says("a")))
	ask(r.connect("", ""), "GET /", "blue.example.org", "Cookie: "+strings.Repeat("x", 60<<10)).expect(t, 200, "a")
	ask(r.connect("", ""), "GET /", "blue.example.org", "Cookie: "+strings.Repeat("x", 80<<10)).expect(t, 431, "")
}

func TestSilentClientsAreClosed(t *testing.T) {
	t.Parallel()
	r := newRig(t, func(l *limits) { l.header = 20 * time.Millisecond })
	header := r.connect("", "")
	io.WriteString(header, "GET / HTTP/1.1\r\nHost:")
	expectClosed(t, header)
	handshake, err := r.dial(t.Context(), "", true)
	require.NoError(t, err)
	defer handshake.Close()
	handshake.SetDeadline(time.Now().Add(long))
	expectClosed(t, handshake)

	idle := newRig(t, func(l *limits) { l.clientIdle = 20 * time.Millisecond }).connect("", "")
	ask(idle, "GET /", "blue.example.org").expect(t, 404, "")
	expectClosed(t, idle)
}

func TestStalledBody(t *testing.T) {
	versions(t, func(t *testing.T, version int) {
		r := newRig(t, func(l *limits) { l.patience = 100 * time.Millisecond })
		r.blue(routing.Route{}, r.instance("a", says("a")))
		body, send := io.Pipe()
		done := post(r.client(version), blueURL, body)
		require.Eventually(t, "the request has ended", func() bool { return len(r.Requests("blue", 1)) > 0 })
		send.Close()
		<-done
		if record := r.lastRecord(); record.Status != http.StatusRequestTimeout {
			t.Errorf("recorded %+v", record)
		}
	})
}

func TestLowestUploadRate(t *testing.T) {
	for perSecond, want := range map[int]error{200: nil, 1: errStalled} {
		synctest.Test(t, func(t *testing.T) {
			source, send := io.Pipe()
			go func() {
				for range 600 {
					time.Sleep(time.Second)
					send.Write(make([]byte, perSecond))
				}
				send.Close()
			}()
			u := newUpload(source, defaultLimits(1).lag, scarcePerByte)
			body, err := u.open()
			require.NoError(t, err)
			if _, err := io.Copy(io.Discard, body); err != want {
				t.Errorf("at %d bytes a second: got %v, want %v", perSecond, err, want)
			}
			u.finish(func() { source.Close() })
			source.Close()
			time.Sleep(time.Hour) // for the sender to end
		})
	}
}

// The time that an instance takes to read is not held against the client.
func TestSlowInstanceDoesNotEndAnUpload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		body, err := newUpload(iotest.OneByteReader(strings.NewReader("ab")), time.Minute, scarcePerByte).open()
		require.NoError(t, err)
		_, err = body.Read(make([]byte, 1))
		require.NoError(t, err)
		time.Sleep(time.Hour)
		if rest, err := io.ReadAll(body); string(rest) != "b" || err != nil {
			t.Errorf("got %q, %v", rest, err)
		}
	})
}

func TestStalledReader(t *testing.T) {
	versions(t, func(t *testing.T, version int) {
		r := newRig(t, func(l *limits) { l.patience = 100 * time.Millisecond })
		r.blue(routing.Route{}, r.instance("a", func(w http.ResponseWriter, _ *http.Request) {
			for err := error(nil); err == nil; {
				_, err = w.Write(make([]byte, 64<<10))
			}
		}))
		if response, err := r.client(version).Get(blueURL); err == nil { // a busy machine can stall it sooner
			defer response.Body.Close()
		}
		if record := r.lastRecord(); !strings.Contains(record.Error, "the client read nothing for") {
			t.Errorf("recorded %+v", record)
		}
	})
}

func TestSlowClientsAreCutOffOnlyWhileSlotsAreScarce(t *testing.T) {
	t.Parallel()
	r := newRig(t, func(l *limits) { l.lag = 50 * time.Millisecond })
	r.site("blue", 2, map[string][]routing.Backend{"blue": {r.instance("a", says("a"))}}, routing.Route{})
	first, sendFirst := io.Pipe()
	patient := post(r.client(2), blueURL, first)
	r.awaitOpen(1)
	second, sendSecond := io.Pipe()
	defer sendSecond.Close()
	(<-post(r.client(2), blueURL, second)).expect(t, http.StatusRequestTimeout, "")
	sendFirst.Close()
	(<-patient).expect(t, 200, "a")
}

func TestRequestSlots(t *testing.T) {
	t.Parallel()
	r := newRig(t, func(l *limits) { l.requests = 10 })
	client := r.client(2)
	open := 0
	// Without instances, admitted requests wait. Each tenant gets its quota, or half of what is
	// free.
	for _, c := range []struct {
		tenant   string
		quota    cluster.Limit
		admitted int
	}{{"blue", 2, 2}, {"red", cluster.Unlimited, 4}, {"green", 100, 2}, {"grey", 100, 1}} {
		r.site(c.tenant, c.quota, nil, routing.Route{})
		url := "https://" + c.tenant + ".example.org/"
		for range c.admitted {
			get(client, url)
			open++
			r.awaitOpen(open)
		}
		read(client.Get(url)).expect(t, 503, errTooMany.text+"\n")
	}
	if refused := r.Counters().RefusedRequests; refused != 4 {
		t.Errorf("counted %d refusals", refused)
	}
}

func TestOneClientCannotFillTheWebUI(t *testing.T) {
	t.Parallel()
	r := newRig(t, func(l *limits) { l.clientConnections = 1 })
	arrived, released := make(chan struct{}, 2), make(chan struct{})
	r.servers.Store("web", r.server(holds(arrived, released)))
	r.state.Settings = routing.Settings{WebHost: "cloud.example.org", WebCertificate: "wildcard"}
	r.apply()
	const url = "https://cloud.example.org/"
	client := r.client(2)
	held := get(client, url)
	<-arrived
	read(client.Get(url)).expect(t, 503, errTooMany.text+"\n")
	other, conn := make(chan result, 1), r.connect("127.0.0.2", "cloud.example.org")
	go func() { other <- ask(conn, "GET /", "cloud.example.org") }()
	r.awaitOpen(2)
	close(released)
	(<-held).expect(t, 200, "held")
	(<-other).expect(t, 200, "held")
}

func TestConnectionBounds(t *testing.T) {
	t.Parallel()
	r := newRig(t, func(l *limits) { l.clientConnections, l.connections = 1, 5 })
	r.state.Settings = routing.Settings{TrustedProxies: prefixes("127.0.0.8/32"), Internal: prefixes("127.0.0.9/32")}
	arrived, released := make(chan struct{}, 1), make(chan struct{})
	r.blue(routing.Route{Plain: true}, r.instance("a", holds(arrived, released)))
	held := get(r.client(1), "http://blue.example.org/")
	<-arrived
	ask(r.connect("127.0.0.1", ""), "GET /", "x").expect(t, 0, "")

	var idle []net.Conn
	for _, from := range []string{"127.0.0.8", "127.0.0.8", "127.0.0.9", "127.0.0.9", "127.0.0.2"} {
		idle = append(idle, r.connect(from, ""))
		ask(idle[len(idle)-1], "GET /", "x").expect(t, 404, "")
	}
	expectClosed(t, idle[2]) // those of instances make room first
	ask(r.connect("127.0.0.3", ""), "GET /", "x").expect(t, 404, "")
	expectClosed(t, idle[3])
	ask(r.connect("127.0.0.4", ""), "GET /", "x").expect(t, 404, "")
	expectClosed(t, idle[0]) // and then the oldest one without a request
	ask(idle[1], "GET /", "x").expect(t, 404, "")
	close(released)
	(<-held).expect(t, 200, "held")
}

func TestIPv6ClientsAreCountedByNetwork(t *testing.T) {
	cs := newClients(limits{connections: 10, clientConnections: 1})
	add := func(address string) *clientConn {
		conn, _ := net.Pipe()
		if c := (&clientConn{Conn: conn, clients: cs}); cs.add(c, netip.MustParseAddr(address), onePeer) {
			return c
		}
		return nil
	}
	first := add("2001:db8::1")
	if add("2001:db8::2") != nil || add("2001:db8:0:1::1") == nil {
		t.Error("connections are not counted by /64")
	}
	first.Close()
	if add("2001:db8::2") == nil {
		t.Error("a closed connection still counts")
	}
}
