package e2e

import (
	"context"
	"io"
	"log"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"testing"
	"time"

	"github.com/coder/websocket"
	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"
)

// echoVariable makes the test binary a server, which tests run as an instance.
const echoVariable = "CIAO_TEST_ECHO"

// echoGRPCPath is the prefix of the server's gRPC methods.
const echoGRPCPath = "/grpc.health.v1.Health"

// echoInstance is the header that names the instance of a WebSocket.
const echoInstance = "Instance"

func TestMain(m *testing.M) {
	if os.Getenv(echoVariable) != "" {
		serveEcho()
		return
	}
	m.Run()
}

// serveEcho answers HTTP, gRPC and WebSockets on port 80. On SIGTERM it finishes open requests.
func serveEcho() {
	rpc := grpc.NewServer()
	grpc_health_v1.RegisterHealthServer(rpc, health.NewServer())
	mux := http.NewServeMux()
	mux.Handle(echoGRPCPath+"/", rpc)
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)     // the client compares it
		time.Sleep(20 * time.Millisecond) // so that requests are open when an instance stops
		_, _ = w.Write(append([]byte(r.Method), body...))
	})
	mux.HandleFunc("/socket", func(w http.ResponseWriter, r *http.Request) {
		name, _ := os.Hostname() // the client checks it
		w.Header().Set(echoInstance, name)
		if socket, err := websocket.Accept(w, r, nil); err == nil {
			conn := websocket.NetConn(r.Context(), socket, websocket.MessageText)
			defer conn.Close()
			_, _ = io.Copy(conn, conn) // until the client closes it
		}
	})
	server := &http.Server{Addr: ":80", Handler: mux, Protocols: new(http.Protocols)}
	server.Protocols.SetHTTP1(true)
	server.Protocols.SetUnencryptedHTTP2(true)
	stopping, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	go func() { log.Print(server.ListenAndServe()) }()
	<-stopping.Done()
	log.Print(server.Shutdown(context.Background()))
}
