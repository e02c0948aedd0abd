// Package apiserver serves ciao's HTTP interface (package api) from the use cases of package
// controller.
//
// It is a border and nothing else: it finds out who calls, which tenant the call is for, and
// whether the caller may; it translates types and errors in both directions; the OpenAPI 3.1
// document at /openapi.json is made from the same declarations.
//
// What is guaranteed: nothing is answered to a caller without a valid certificate of the cluster's
// authority, except to a machine that joins with a token; a tenant sees and changes only its own
// things; requests are bounded in size and time, and in number for each tenant; every error is a
// problem details document (RFC 9457). Run returns when every connection is closed, at most a few
// seconds after its context ended.
package apiserver

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humago"
	"golang.org/x/time/rate"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller"
	"github.com/ciaocloud/ciao/cluster/stream"
)

// Bounds of a connection.
const (
	headerTimeout   = 10 * time.Second
	bodyTimeout     = 60 * time.Second
	idleTimeout     = 2 * time.Minute
	shutdownTimeout = 5 * time.Second
	maxHeaderBytes  = 64 << 10
)

// Config is what a server is made of; every field is required but Admit, JudgeAgain, Version,
// Logger, Settings, Full and StoreSize.
type Config struct {
	Controller *controller.Controller
	Snapshot   Snapshot
	Users      Users // nil accepts only the certificates of operators and tenants
	// asked at each handshake, so that it can be renewed
	Certificate func() (tls.Certificate, error)
	ClientCAs   *x509.CertPool // that users' certificates must lead to
	// may refuse a valid certificate, for revocation; asked at each request, and while it lasts
	Admit func(*x509.Certificate) error
	// how often running requests are checked again; one ends within twice that time; 0 is 2 s
	JudgeAgain time.Duration
	Version    string // of the program, for the OpenAPI document
	Logger     *slog.Logger
	Settings   api.SharedSettings // for machines that join
	// says why the cluster takes nothing new: the store or its disk is full; nil does not know
	Full func() error
	// is store.DB.Size; nil does not know
	StoreSize func() (used, quota int64)
}

// Server answers the API.
type Server struct {
	config  Config
	handler http.Handler
	logger  *slog.Logger
	running running
	shows   map[controller.ChangeKind]func(any) any // for /watch; written only by New
	guesses guesses
	carried carried // requests that have become WebSockets: the HTTP server does not wait for these

	guarded   map[string]bool // the patterns of routes that have a guard; written only by New
	observers []func(context.Context, *call)

	limits      *limits
	connections connections
	refusals    rate.Sometimes // of the log: anybody who reaches the port can be refused
}

// New makes a server that does nothing until Run.
func New(config Config) *Server {
	useProblems()
	config.JudgeAgain = cmp.Or(config.JudgeAgain, judgeAgain)
	s := &Server{
		config:      config,
		logger:      cmp.Or(config.Logger, slog.New(slog.DiscardHandler)),
		guarded:     map[string]bool{},
		limits:      newLimits(),
		connections: connections{slots: slots{size: MaxConnections}},
		refusals:    rate.Sometimes{First: 100, Interval: time.Second},
	}
	mux := http.NewServeMux()
	s.register(s.audiences(humago.New(mux, openAPI(config.Version))))
	s.route(mux, "get-metrics", http.MethodGet, "/metrics", s.metrics().ServeHTTP)
	s.route(mux, "join-stream", http.MethodGet, stream.Path+"{id}", forNode(s.joinStream))
	s.route(mux, "read-blob", http.MethodGet, api.BlobPath+"{digest}", forNode(s.readBlob))
	s.route(mux, "get-self", http.MethodGet, api.SelfPath, forNode(s.showSelf))
	s.route(mux, "delete-self", http.MethodDelete, api.SelfPath, forNode(s.leaveSelf))
	s.route(mux, "get-witness", http.MethodGet, api.WitnessPath, forNode(s.showWitness))
	// The rest is what huma serves by itself, and the responses to unknown paths and methods.
	rest := s.protect(&huma.Operation{OperationID: "get-openapi", Method: http.MethodGet}, mux.ServeHTTP)
	s.handler = patiently(ownPagesOnly(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, pattern := mux.Handler(r); s.guarded[pattern] {
			mux.ServeHTTP(w, r)
		} else {
			rest(w, r)
		}
	})))
	return s
}

// Run serves connections of the listener until ctx ends.
func (s *Server) Run(ctx context.Context, listener net.Listener) error {
	ctx, end := context.WithCancel(ctx)
	defer end()
	// Requests outlive ctx by the time that a shutdown gives them, streams do not: they hang on
	// this one.
	streams, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	server := &http.Server{
		Handler:           s.handler,
		BaseContext:       func(net.Listener) context.Context { return streams },
		ConnContext:       s.connections.accept,
		ConnState:         s.track,
		ReadHeaderTimeout: headerTimeout,
		ReadTimeout:       bodyTimeout,
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    maxHeaderBytes,
		// of the connection itself
		HTTP2:     &http.HTTP2Config{WriteByteTimeout: stream.Patience},
		ErrorLog:  slog.NewLogLogger(s.logger.Handler(), slog.LevelDebug),
		TLSConfig: s.tlsConfig(),
	}
	var stopping sync.WaitGroup
	stopping.Go(func() { s.judge(streams) })
	stopping.Go(func() {
		<-ctx.Done()
		stop()
		last, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownTimeout)
		defer cancel()
		if server.Shutdown(last) != nil {
			_ = server.Close() // it reports the listener's error, which Shutdown had
		}
	})
	err := server.ServeTLS(listener, "", "")
	end() // a listener that broke ends everything, too
	stopping.Wait()
	s.carried.wait()
	if errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return fmt.Errorf("serve the API on %s: %w", listener.Addr(), err)
}

// tlsConfig asks for any client certificate and leaves the judgement to verify, which can say
// in words what is wrong with it. It names no authorities: a caller with a certificate of another
// one would then send none, and be told the wrong thing.
func (s *Server) tlsConfig() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13,
		ClientAuth: tls.RequestClientCert,
		NextProtos: []string{"h2", "http/1.1"},
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
			certificate, err := s.config.Certificate()
			// machines that join find the authority here, and know it by their token
			if authority := s.config.Controller.Authority(); authority != nil && len(certificate.Certificate) == 1 {
				certificate.Certificate = append(slices.Clip(certificate.Certificate), authority.Raw)
			}
			return &certificate, err
		},
	}
}

func openAPI(version string) huma.Config {
	config := huma.DefaultConfig("ciao", version)
	config.Info.Description = "Virtual machines, containers and processes of many tenants, each on its own isolated network."
	config.DocsPath = "" // the page would load its code from elsewhere
	config.CreateHooks = nil
	config.Transformers = []huma.Transformer{redactBody, noteBody}
	config.Components.SecuritySchemes = map[string]*huma.SecurityScheme{
		"certificate": {Type: "mutualTLS", Description: "Organization holds " + api.Admin + " for an operator, the ids of the tenants that the caller owns, or user:ID for a user."},
		"bearer":      {Type: "http", Scheme: "bearer", Description: "An API key, or the token of a session. It takes precedence over a client certificate."},
	}
	config.Security = []map[string][]string{{"certificate": {}}, {"bearer": {}}}
	return config
}

func (s *Server) register(to audiences) {
	s.registerInstances(to)
	s.registerWorkloads(to)
	s.registerImages(to)
	s.registerVolumes(to)
	s.registerSSHKeys(to)
	s.registerExternalIPs(to)
	s.registerTenants(to)
	s.registerNodes(to)
	s.registerNames(to)
	s.registerCaller(to)
	s.registerEvents(to)
	s.registerWatch(to)
	s.registerStore(to)
	s.registerStreams(to)
	s.registerTokens(to)
	s.registerCertificates(to)
	s.registerJoin(to)
}
