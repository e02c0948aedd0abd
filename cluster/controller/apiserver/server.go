// Package apiserver serves ciao's HTTP API (package api) from package usecase.
//
// It authenticates the caller, finds the tenant that a request is about, and checks the caller's
// role against the table in package access. It translates types and errors in both directions, and
// generates the OpenAPI 3.1 document at /openapi.json from the same declarations.
//
// It guarantees that only anonymous operations are served without a valid credential; that a tenant
// sees and changes only its own resources; that requests are bounded in size and time, and in
// number for each tenant; and that every error is a problem details document (RFC 9457). With
// several controllers, a request sees every write that any of them acknowledged before it began, or
// is refused. Run returns when every connection is closed, at most a few seconds after its context
// ends.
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

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/apps/secret"
	"github.com/ciaocloud/ciao/cluster/controller/auth/audit"
	"github.com/ciaocloud/ciao/cluster/controller/auth/carotation"
	"github.com/ciaocloud/ciao/cluster/controller/auth/user"
	"github.com/ciaocloud/ciao/cluster/controller/data/backup"
	"github.com/ciaocloud/ciao/cluster/controller/data/clusterbackup"
	"github.com/ciaocloud/ciao/cluster/controller/ha/members"
	"github.com/ciaocloud/ciao/cluster/controller/net/route"
	"github.com/ciaocloud/ciao/cluster/controller/status/notify"
	"github.com/ciaocloud/ciao/cluster/controller/status/survey"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
	"github.com/ciaocloud/ciao/cluster/stream"
)

// Bounds of a connection.
const (
	headerTimeout   = 10 * time.Second // also applies to the TLS handshake
	bodyTimeout     = 60 * time.Second
	idleTimeout     = 2 * time.Minute
	shutdownTimeout = 5 * time.Second
	maxHeaderBytes  = 64 << 10
)

// scaled multiplies a timeout by the cluster setting time_scale. Values below 1 have no effect.
func scaled(timeout time.Duration, timeScale float64) time.Duration {
	return time.Duration(float64(timeout) * max(timeScale, 1))
}

// Config configures a server. Its first eleven fields are required, except ClusterBackups.
type Config struct {
	Controller *usecase.Controller
	Snapshot   Snapshot
	Users      *user.Directory
	Secrets    *secret.Vault
	Backups    *backup.Manager
	Members    *members.Manager
	Channels   *notify.Manager
	// nil if the controller cannot back up its cluster
	ClusterBackups *clusterbackup.Manager
	Audit          *audit.Log // the server runs it
	// called for each handshake, so that the certificate can be renewed
	Certificate func() (tls.Certificate, error)
	ClientCAs   *x509.CertPool // the roots of client certificates
	// rejects revoked certificates; called for each request, and again while it runs
	Admit func(*x509.Certificate) error
	// how often running requests are checked again; one ends within twice that time; 0 is 2 s
	JudgeAgain time.Duration
	// as in survival.Settings
	NodeGrace time.Duration
	LoneNode  string
	Version   string // of the program, for the OpenAPI document
	Logger    *slog.Logger
	Settings  api.SharedSettings // for machines that join
	// returns an error while the store or its disk is full; may be nil
	Full func() error
	// adds the facts about this controller's machine to those of the status; may be nil
	Machine func(*survey.Machines)
	// store.DB.Size; may be nil
	StoreSize func() (used, quota int64)
	// looks up hosts in explanations of routes; nil leaves that step out
	Resolver route.Resolver
	// store.DB.Sync, if other controllers may share the embedded store; nil for a lone controller
	Sync func(context.Context) error
	// answers api.ReportPath; nil leaves that route out
	Report func(context.Context) cluster.ControllerReport
	// answers api.PeerBlobPath; nil leaves that route out
	Mirror http.Handler
	// replaces the CA; nil leaves those routes out
	Rotation *carotation.Manager
}

// Server serves the API.
type Server struct {
	config  Config
	handler http.Handler
	logger  *slog.Logger
	running running
	quorum  *quorum                              // nil for a lone controller
	shows   map[usecase.ChangeKind]func(any) any // for /watch; written only by New
	guesses guesses
	carried carried // requests that have become WebSockets: the HTTP server does not wait for these

	guarded   map[string]bool // the patterns of routes that have a guard; written only by New
	shapes    shapes
	observers []func(context.Context, *call)

	limits      *limits
	connections connections
	refusals    rate.Sometimes // limits logging, because anybody can cause refusals
}

// New returns a server. It panics if an operation has no row in the table of package access.
func New(config Config) *Server {
	useProblems()
	config.JudgeAgain = cmp.Or(config.JudgeAgain, judgeAgain)
	s := &Server{
		config:      config,
		logger:      cmp.Or(config.Logger, slog.New(slog.DiscardHandler)),
		quorum:      newQuorum(config.Sync, config.Settings.TimeScale),
		guarded:     map[string]bool{},
		shapes:      shapes{streams: map[string]bool{}, getters: map[string]getter{}},
		limits:      newLimits(),
		connections: connections{slots: slots{size: MaxConnections}},
		refusals:    rate.Sometimes{First: 100, Interval: time.Second},
	}
	mux := http.NewServeMux()
	operations := newAPI(mux, config.Version)
	s.register(s.audiences(operations))
	publish(mux, operations.OpenAPI())
	s.route(mux, "get-metrics", http.MethodGet, "/metrics", s.metrics().ServeHTTP)
	s.route(mux, "join-stream", http.MethodGet, stream.Path+"{id}", forNode(s.joinStream))
	s.route(mux, "read-blob", http.MethodGet, api.BlobPath+"{digest}", forNode(s.readBlob))
	s.route(mux, "read-node-secrets", http.MethodGet, api.NodeSecretsPath+"{instance}", forNode(s.deliverSecrets))
	s.route(mux, "read-node-login", http.MethodGet, api.NodeLoginsPath+"{instance}/{registry}", forNode(s.deliverLogin))
	s.route(mux, "get-self", http.MethodGet, api.SelfPath, forNode(s.showSelf))
	s.route(mux, "delete-self", http.MethodDelete, api.SelfPath, forNode(s.leaveSelf))
	s.route(mux, "get-witness", http.MethodGet, api.WitnessPath, forNode(s.showWitness))
	s.route(mux, "run-task", http.MethodPost, api.TaskPath, forNode(s.runTask))
	if config.Report != nil {
		s.route(mux, "get-report", http.MethodGet, api.ReportPath, forPeer(s.showReport))
	}
	if config.Rotation != nil {
		s.route(mux, "rotate-ca", http.MethodPost, api.RotatePath, s.rotateCA)
		s.route(mux, "follow-rotation", http.MethodPost, api.NodeRotationPath, forNode(s.followRotation))
	}
	if config.Mirror != nil {
		s.route(mux, "read-peer-blob", http.MethodGet, api.PeerBlobPath+"{digest}", config.Mirror.ServeHTTP)
	}
	// The rest is what huma serves by itself, and the responses to unknown paths and methods.
	other := &huma.Operation{OperationID: "get-openapi", Method: http.MethodGet}
	rest, collapsed := s.protect(other, mux.ServeHTTP), s.protect(other, s.refuseCollapsed)
	s.handler = patiently(ownPagesOnly(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch _, pattern := mux.Handler(r); {
		case collapses(r):
			collapsed(w, r)
		case s.guarded[pattern]:
			mux.ServeHTTP(w, r)
		default:
			rest(w, r)
		}
	})))
	return s
}

// ServeHTTP answers a request from this process, which has no connection. It is authenticated like
// any other. Only [Server.Run] stores the audit log, and ends requests whose credentials expire.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.handler.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), connectionKey{}, &connection{})))
}

// Run serves connections of the listener until ctx ends.
func (s *Server) Run(ctx context.Context, listener net.Listener) error {
	ctx, end := context.WithCancel(ctx)
	defer end()
	defer s.config.Audit.Start(ctx)() // outlasts the last request
	// The base context of all requests, which is cancelled when the shutdown begins.
	streams, stop := context.WithCancel(context.WithoutCancel(ctx))
	context.AfterFunc(ctx, stop)
	server := &http.Server{
		Handler:           s.handler,
		BaseContext:       func(net.Listener) context.Context { return streams },
		ConnContext:       s.connections.accept,
		ConnState:         s.track,
		ReadHeaderTimeout: scaled(headerTimeout, s.config.Settings.TimeScale),
		ReadTimeout:       scaled(bodyTimeout, s.config.Settings.TimeScale),
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    maxHeaderBytes,
		// The timeout is the connection's; patiently sets those of its streams. Each connection
		// keeps a buffer as large as its largest frame.
		HTTP2:     &http.HTTP2Config{WriteByteTimeout: stream.Patience, MaxReadFrameSize: 64 << 10},
		ErrorLog:  slog.NewLogLogger(s.logger.Handler(), slog.LevelDebug),
		TLSConfig: tlsConfig(s.config.Certificate, s.authority),
	}
	var stopping sync.WaitGroup
	stopping.Go(func() { s.judge(streams) })
	if s.quorum != nil {
		stopping.Go(func() { s.quorum.run(streams) })
		stopping.Go(func() { s.endStaleReads(streams) })
	}
	err := serveUntil(ctx, server, listener, shutdownTimeout)
	end() // in case the listener failed
	stopping.Wait()
	s.carried.wait()
	return err
}

// serveUntil serves until ctx ends, and then gives open requests a grace period.
func serveUntil(ctx context.Context, server *http.Server, listener net.Listener, grace time.Duration) error {
	ctx, end := context.WithCancel(ctx)
	var stopping sync.WaitGroup
	stopping.Go(func() {
		<-ctx.Done()
		last, cancel := context.WithTimeout(context.WithoutCancel(ctx), grace)
		defer cancel()
		if server.Shutdown(last) != nil {
			_ = server.Close() // it repeats the listener's error from Shutdown
		}
	})
	err := server.ServeTLS(listener, "", "")
	end() // in case the listener failed
	stopping.Wait()
	if errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return fmt.Errorf("serve the API on %s: %w", listener.Addr(), err)
}

// tlsConfig accepts any client certificate and leaves checking it to verify, which can explain a
// refusal. It names no CAs, because a client with a certificate from another CA would then send
// none and get a misleading error.
func tlsConfig(own func() (tls.Certificate, error), authorityOf func(tls.Certificate) *x509.Certificate) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13,
		ClientAuth: tls.RequestClientCert,
		NextProtos: []string{"h2", "http/1.1"},
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
			certificate, err := own()
			if err != nil || len(certificate.Certificate) != 1 {
				return &certificate, err
			}
			// A joining machine finds the CA here, and checks it against the digest in its token.
			if authority := authorityOf(certificate); authority != nil {
				certificate.Certificate = append(slices.Clip(certificate.Certificate), authority.Raw)
			}
			return &certificate, nil
		},
	}
}

func newAPI(mux *http.ServeMux, version string) huma.API {
	config := huma.DefaultConfig("ciao", version)
	config.Info.Description = "Virtual machines, containers and processes of many tenants, each on its own isolated network. " +
		"Later releases may add fields and values to responses. A request with an unknown field is refused, even if its schema is open because responses use it too."
	config.DocsPath = ""                            // the page would load its code from elsewhere
	config.OpenAPIPath, config.SchemasPath = "", "" // publish serves these
	config.OnAddOperation = append(config.OnAddOperation, addDefaultError)
	config.CreateHooks = nil
	config.Formats = strictFormats()
	config.Transformers = []huma.Transformer{redactBody, noteBody}
	config.Components.SecuritySchemes = map[string]*huma.SecurityScheme{
		"certificate": {Type: "mutualTLS", Description: "Organization holds " + api.Admin + " for an operator, the ids of the tenants that the caller owns, or user:ID for a user."},
		"bearer":      {Type: "http", Scheme: "bearer", Description: "An API key, or the token of a session. It takes precedence over a client certificate."},
	}
	config.Security = []map[string][]string{{"certificate": {}}, {"bearer": {}}}
	config.Components.Schemas = huma.NewMapRegistry(schemaPrefix, schemaName)
	describeRules(config.Components.Schemas)
	return humago.New(mux, config)
}

func (s *Server) register(to audiences) {
	s.registerInstances(to)
	s.registerWorkloads(to)
	s.registerServices(to)
	s.registerRequests(to)
	s.registerIngress(to)
	s.registerRoutes(to)
	s.registerJobs(to)
	s.registerSources(to)
	s.registerSecrets(to)
	s.registerLogins(to)
	s.registerBackups(to)
	s.registerImages(to)
	s.registerVolumes(to)
	s.registerSnapshots(to)
	s.registerCopyFiles(to)
	s.registerDeletions(to)
	s.registerMoves(to)
	s.registerSSHKeys(to)
	s.registerGrants(to)
	s.registerExternalIPs(to)
	s.registerSecurityGroups(to)
	s.registerTenants(to)
	s.registerNodes(to)
	s.registerEncryption(to)
	s.registerControllers(to)
	s.registerNames(to)
	s.registerCaller(to)
	s.registerEvents(to)
	s.registerHistory(to)
	s.registerStatus(to)
	s.registerSurvival(to)
	s.registerChannels(to)
	s.registerAudit(to)
	s.registerWatch(to)
	s.registerStore(to)
	s.registerStreams(to)
	s.registerTokens(to)
	s.registerCertificates(to)
	s.registerUsers(to)
	s.registerAPIKeys(to)
	s.registerSessions(to)
	s.registerJoin(to)
}
