package ingress

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/ciaocloud/ciao/cluster/ingress/routing"
	"github.com/ciaocloud/ciao/internal/require"
)

func expectLine(t *testing.T, from *bufio.Reader, want string) {
	t.Helper()
	if line, err := from.ReadString('\n'); line != want {
		t.Fatalf("got %q, %v; want %q", line, err, want)
	}
}

func TestResponsesAreNotHeldBack(t *testing.T) {
	versions(t, func(t *testing.T, version int) {
		r := newRig(t)
		r.blue(routing.Route{}, r.instance("a", func(w http.ResponseWriter, r *http.Request) {
			w.Header()["Content-Type"] = r.URL.Query()["type"]
			w.Header()["Content-Length"] = r.URL.Query()["length"]
			io.WriteString(w, "data: 1\n")
			w.(http.Flusher).Flush()
			<-r.Context().Done()
		}))
		for query, kind := range map[string]string{"type=text/event-stream": "text/event-stream", "length=100": ""} {
			response, err := r.client(version).Get(blueURL + "?" + query)
			require.NoError(t, err)
			expectLine(t, bufio.NewReader(response.Body), "data: 1\n")
			if got := response.Header.Get("Content-Type"); got != kind {
				t.Errorf("got the type %q, want %q", got, kind)
			}
			response.Body.Close()
			r.awaitOpen(0)
		}
	})
}

func TestFullDuplex(t *testing.T) {
	versions(t, func(t *testing.T, version int) {
		r := newRig(t)
		r.blue(routing.Route{}, r.instance("a", func(w http.ResponseWriter, r *http.Request) {
			http.NewResponseController(w).EnableFullDuplex()
			for lines := bufio.NewScanner(r.Body); lines.Scan(); {
				fmt.Fprintln(w, lines.Text())
				w.(http.Flusher).Flush()
			}
			w.Header().Set(http.TrailerPrefix+"Verdict", "complete")
		}))
		body, send := io.Pipe()
		go io.WriteString(send, "one\n")
		response, err := r.client(version).Post(blueURL, "text/plain", body)
		require.NoError(t, err)
		lines := bufio.NewReader(response.Body)
		expectLine(t, lines, "one\n")
		io.WriteString(send, "two\n")
		expectLine(t, lines, "two\n")
		send.Close()
		if got := read(response, nil); got.status != 200 || response.Trailer.Get("Verdict") != "complete" {
			t.Errorf("the response ended with %q and the trailer %v", got.body, response.Trailer)
		}
	})
}

func TestCutResponseIsAnError(t *testing.T) {
	versions(t, func(t *testing.T, version int) {
		r := newRig(t)
		r.blue(routing.Route{}, r.instance("a", func(w http.ResponseWriter, _ *http.Request) {
			io.WriteString(w, "half")
			w.(http.Flusher).Flush()
			panic(http.ErrAbortHandler)
		}))
		read(r.client(version).Get(blueURL)).expect(t, 0, "")
		if record := r.lastRecord(); record.Error == "" {
			t.Errorf("recorded %+v", record)
		}
	})
}

func TestExpectContinue(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.blue(routing.Route{Plain: true}, r.instance("a", func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/refused" {
			w.WriteHeader(http.StatusRequestEntityTooLarge)
			return
		}
		says("got ")(w, r)
	}))
	conn := r.connect("", "")
	ask(conn, "POST /", "blue.example.org", "Expect: 100-continue", "Content-Length: 4").expect(t, 100, "")
	io.WriteString(conn, "body")
	read(http.ReadResponse(bufio.NewReader(conn), nil)).expect(t, 200, "got body")

	io.WriteString(conn, "POST /refused HTTP/1.1\r\nHost: blue.example.org\r\nExpect: 100-continue\r\nContent-Length: 4\r\n\r\n")
	if rest := expectClosed(t, conn); !strings.Contains(rest, "HTTP/1.1 413") {
		t.Errorf("got %q", rest)
	}
}

func TestUnreadBodyIsNotTheNextRequest(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.blue(routing.Route{Plain: true}, r.instance("a", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Connection", "close")
		io.WriteString(w, "early")
	}))
	for _, host := range []string{"blue.example.org", "unknown.example.org"} {
		conn := r.connect("", "")
		const inner = "GET / HTTP/1.1\r\nHost: blue.example.org\r\n\r\n"
		if got := ask(conn, "POST /", host, fmt.Sprint("Content-Length: ", len(inner)+1)); got.status == 0 {
			t.Fatal(got.body)
		}
		r.awaitOpen(0)
		io.WriteString(conn, inner)
		if rest := expectClosed(t, conn); rest != "" {
			t.Errorf("the body was answered with %q", rest)
		}
	}
}

// A server that closes a connection with unread data resets it, so the proxy's next write fails.
func TestEarlyResponseOutlivesTheReset(t *testing.T) {
	t.Parallel()
	r := newRig(t, func(l *limits) { l.linger = long })
	r.blue(routing.Route{}, r.instance("a", func(w http.ResponseWriter, _ *http.Request) {
		conn, _, _ := http.NewResponseController(w).Hijack()
		io.WriteString(conn, "HTTP/1.1 413 Content Too Large\r\nContent-Length: 9\r\nConnection: close\r\n\r\ntoo large")
		conn.Close()
	}))
	client := r.client(2)
	for range 20 {
		(<-post(client, blueURL, rand.NewChaCha8([32]byte{}))).expect(t, http.StatusRequestEntityTooLarge, "too large")
	}
}

func testUpload(t *testing.T, version int, size int64) {
	r := newRig(t)
	r.blue(routing.Route{}, r.instance("a", func(w http.ResponseWriter, r *http.Request) {
		sum := crc32.NewIEEE()
		n, err := io.Copy(sum, r.Body)
		fmt.Fprint(w, n, sum.Sum32(), err)
	}))
	sum := crc32.NewIEEE()
	got := <-post(r.client(version), blueURL, io.TeeReader(io.LimitReader(rand.NewChaCha8([32]byte{}), size), sum))
	got.expect(t, 200, fmt.Sprint(size, sum.Sum32(), nil))
}

func TestUpload(t *testing.T) {
	versions(t, func(t *testing.T, version int) { testUpload(t, version, 4<<20) })
}

func TestUploadOfGigabytes(t *testing.T) {
	require.Slow(t) // it sends 2 GiB
	testUpload(t, 2, 2<<30+1)
}

func TestWebSocketEndsWithItsInstance(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.blue(routing.Route{H2C: true}, r.instance("a", func(w http.ResponseWriter, _ *http.Request) {
		conn, _, _ := http.NewResponseController(w).Hijack()
		io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
		conn.Close()
	}))
	ask(r.connect("", "blue.example.org"), "GET /", "blue.example.org", "Connection: Upgrade", "Upgrade: websocket").expect(t, 101, "")
	if record := r.lastRecord(); record.Status != 101 { // although the client keeps its half open
		t.Errorf("recorded %+v", record)
	}
	r.blue(routing.Route{}, r.state.Sites["blue"].Backends["blue"]...)
	ask(r.connect("", "blue.example.org"), "GET /", "blue.example.org").expect(t, 502, "")
}

// grpcInstance serves the health service. Any other method echoes two messages, and then fails.
func (r *rig) grpcInstance(name string) (routing.Backend, *grpc.Server) {
	server := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		for range 2 {
			var message healthpb.HealthCheckRequest
			if err := stream.RecvMsg(&message); err != nil {
				return err
			}
			if err := stream.SendMsg(&message); err != nil {
				return err
			}
		}
		return status.Error(codes.OutOfRange, "enough")
	}))
	healthpb.RegisterHealthServer(server, health.NewServer())
	l := listen(r.t)
	go server.Serve(l)
	r.t.Cleanup(server.Stop)
	return r.attach("blue", r.absent(name), l.Addr().String()), server
}

func (r *rig) grpcClient() *grpc.ClientConn {
	conn, err := grpc.NewClient("passthrough:///blue.example.org", grpc.WithDisableRetry(),
		grpc.WithTransportCredentials(credentials.NewTLS(&tls.Config{InsecureSkipVerify: true})),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return r.dial(ctx, "", true) }))
	require.NoError(r.t, err)
	r.t.Cleanup(func() { conn.Close() })
	return conn
}

func TestGRPC(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	b, _ := r.grpcInstance("a")
	r.blue(routing.Route{H2C: true}, b)
	conn := r.grpcClient()
	ctx, cancel := context.WithTimeout(t.Context(), long)
	defer cancel()

	// This response has only trailers.
	if _, err := healthpb.NewHealthClient(conn).Check(ctx, &healthpb.HealthCheckRequest{Service: "x"}); status.Code(err) != codes.NotFound {
		t.Errorf("got %v, want NotFound", err)
	}
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, "/test/Echo")
	require.NoError(t, err)
	var echo healthpb.HealthCheckRequest
	for _, text := range []string{"one", "two"} {
		require.NoError(t, stream.SendMsg(&healthpb.HealthCheckRequest{Service: text}))
		if err := stream.RecvMsg(&echo); err != nil || echo.Service != text {
			t.Fatalf("got %q, %v; want %q", echo.Service, err, text)
		}
	}
	// The server ends the stream while the client's side is open and silent.
	if err := stream.RecvMsg(&echo); status.Code(err) != codes.OutOfRange {
		t.Errorf("got %v, want OutOfRange", err)
	}
	r.awaitOpen(0)
}
