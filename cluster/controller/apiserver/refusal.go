package apiserver

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/auth/user"
	"github.com/ciaocloud/ciao/cluster/internal/metrics"
)

// RefusalConfig configures [Refuse]. Its fields are like those of [Config]; Admit and Logger may be
// nil.
type RefusalConfig struct {
	Certificate func() (tls.Certificate, error)
	ClientCAs   *x509.CertPool
	Admit       func(*x509.Certificate) error
	// is called for each request; its Cause and Reason explain the refusal
	Report    func(context.Context) cluster.ControllerReport
	Logger    *slog.Logger
	TimeScale float64 // multiplies the timeouts of a connection; default 1
}

// Refuse takes the place of a [Server] while a controller has no usable store, until ctx ends. It
// serves api.ReportPath to controllers and /metrics to Prometheus, and answers all other requests
// with 503 and api.ElsewhereHeader. It closes the listener and all connections.
func Refuse(ctx context.Context, listener net.Listener, c RefusalConfig) error {
	timeout := scaled(headerTimeout, c.TimeScale)
	server := &http.Server{
		Handler:        c.handler(),
		BaseContext:    func(net.Listener) context.Context { return ctx },
		ReadTimeout:    timeout,
		WriteTimeout:   timeout,
		IdleTimeout:    timeout,
		MaxHeaderBytes: maxHeaderBytes,
		ErrorLog:       slog.NewLogLogger(cmp.Or(c.Logger, slog.New(slog.DiscardHandler)).Handler(), slog.LevelDebug),
		TLSConfig:      tlsConfig(c.Certificate, c.authority),
	}
	// A request that is cut off would leave its client in doubt about the outcome.
	return serveUntil(ctx, server, listener, time.Second)
}

func (c RefusalConfig) handler() http.Handler {
	verifier := &Server{config: Config{ClientCAs: c.ClientCAs, Admit: c.Admit}} // checking a certificate needs no more
	isPeer := func(r *http.Request) bool {
		_, _, err := verifier.identifyPeer(&connection{}, r.TLS)
		return err == nil
	}
	isOperator := func(r *http.Request) bool {
		leaf, err := verifier.verify(&connection{}, r.TLS)
		return err == nil && len(leaf.UnknownExtKeyUsage) == 0 && slices.Equal(leaf.Subject.Organization, []string{api.Admin})
	}
	gauges := metrics.Handler(func(r metrics.Report) { reportServing(r, false) })
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch get := r.Method == http.MethodGet; {
		case get && r.URL.Path == api.ReportPath && isPeer(r):
			writeJSON(w, c.Report(r.Context()))
		case get && r.URL.Path == "/metrics" && isOperator(r):
			gauges.ServeHTTP(w, r)
		case get && r.URL.Path == "/metrics" && strings.HasPrefix(r.Header.Get("Authorization"), "Bearer "+user.MetricsKeyPrefix):
			// No key can be checked here, so it gets only what the 503 tells everybody.
			w.Header().Set("Content-Type", "text/plain; version=0.0.4")
			fmt.Fprintf(w, "# TYPE %[1]s gauge\n%[1]s 0\n", servingGauge)
		default:
			report := c.Report(r.Context())
			why := fmt.Errorf("%w: %s", cluster.ErrUnavailable, cmp.Or(report.Reason, "this controller is starting; try again in a moment"))
			sendElsewhere(w, cluster.WithCause(why, cmp.Or(report.Cause, cluster.CauseControllerDown)))
		}
	})
}

// authority returns the root that has signed the server's certificate, or nil.
func (c RefusalConfig) authority(own tls.Certificate) *x509.Certificate {
	leaf, err := x509.ParseCertificate(own.Certificate[0])
	if err != nil {
		return nil
	}
	chains, err := leaf.Verify(x509.VerifyOptions{Roots: c.ClientCAs})
	if err != nil {
		return nil
	}
	return chains[0][len(chains[0])-1]
}
