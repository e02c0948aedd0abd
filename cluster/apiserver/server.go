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
	"path"
	"slices"
	"sync"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humago"
	"golang.org/x/time/rate"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller"
	"github.com/ciaocloud/ciao/cluster/store"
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
	// asked at each handshake, so that it can be renewed
	Certificate func() (tls.Certificate, error)
	ClientCAs   *x509.CertPool // that users' certificates must lead to
	// may refuse a valid certificate, for revocation; asked at each request, and while it lasts
	Admit func(*x509.Certificate) error
	// how often a request that lasts is judged again; 0 is 5 s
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
		limits:      newLimits(),
		connections: connections{slots: slots{size: MaxConnections}},
		refusals:    rate.Sometimes{First: 100, Interval: time.Second},
	}
	mux := http.NewServeMux()
	s.register(s.audiences(humago.New(mux, openAPI(config.Version))))
	mux.Handle("GET /metrics", s.metrics())
	all := http.NewServeMux()
	all.HandleFunc("GET "+stream.Path+"{id}", s.nodesOnly(s.joinStream))
	all.HandleFunc("GET "+api.BlobPath+"{digest}", s.nodesOnly(s.readBlob))
	all.Handle("POST "+api.JoinPath, s.newcomers(mux))
	all.HandleFunc("GET "+api.SelfPath, s.nodesOnly(s.showSelf))
	all.HandleFunc("GET "+api.WitnessPath, s.nodesOnly(s.showWitness))
	all.HandleFunc("DELETE "+api.SelfPath, s.nodesOnly(s.leaveSelf))
	all.Handle("/", s.authenticate(makingRoom(mux)))
	s.handler = patiently(ownPagesOnly(all))
	return s
}

// makingRoom lets people delete things, and what has to come before that, when the controller's
// disk is full.
func makingRoom(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if last := path.Base(r.URL.Path); r.Method == http.MethodDelete || last == "stop" || last == "detach" {
			r = r.WithContext(store.MakingRoom(r.Context()))
		}
		next.ServeHTTP(w, r)
	})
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

// tlsConfig asks for any client certificate and leaves the judgement to authenticate, which can say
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
	config.Components.SecuritySchemes = map[string]*huma.SecurityScheme{
		"certificate": {Type: "mutualTLS", Description: "Organization holds the ids of the tenants that the caller may act for, or " + api.Admin + "."},
	}
	config.Security = []map[string][]string{{"certificate": {}}}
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
	s.registerEvents(to)
	s.registerWatch(to)
	s.registerStore(to)
	s.registerStreams(to)
	s.registerTokens(to)
	s.registerCertificates(to)
	s.registerJoin(to)
}
