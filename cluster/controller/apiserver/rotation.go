package apiserver

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net/http"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/status/attention"
)

// rotateCA serves `ciao rotate ca`, which uses the certificate of its machine's controller.
func (s *Server) rotateCA(w http.ResponseWriter, r *http.Request) {
	answerMachine(s, w, r, s.config.Rotation.Advance)
}

func (s *Server) followRotation(w http.ResponseWriter, r *http.Request, node string) {
	answerMachine(s, w, r, func(ctx context.Context, report api.RotationReport) (api.RotationOrder, error) {
		order, err := s.config.Rotation.Exchange(ctx, node, report)
		if c := callOf(ctx); order.Keys != nil {
			s.logger.Info("sending the new CA's key to a controller", "node", node, "remote", r.RemoteAddr)
			c.options, c.notable = "ca-key", true
		}
		return order, err
	})
}

// nameAuthorities sets api.AuthoritiesHeader.
func (s *Server) nameAuthorities(header http.Header) {
	if ca := s.config.Controller.Authority(); ca != nil && len(ca.Keys()) > 1 && !ca.TrustsCompromised() {
		header.Set(api.AuthoritiesHeader, ca.Trusted().IDs())
	}
}

// authorityFacts describes the CA files of this controller.
func (s *Server) authorityFacts() (facts attention.AuthorityFacts) {
	if ca := s.config.Controller.Authority(); ca != nil {
		facts.Expires, facts.Rotating, facts.Compromised = ca.Active()[0].Certificate.NotAfter, len(ca.Trusted()) > 1, ca.TrustsCompromised()
		facts.PredatesTheft = state.PredatesTheft(s.config.Controller.View(), ca)
	}
	return facts
}

// authority returns the CA that has issued the server's certificate, or nil.
func (s *Server) authority(own tls.Certificate) *x509.Certificate {
	ca := s.config.Controller.Authority()
	if ca == nil {
		return nil
	}
	if trusted := ca.Trusted(); len(trusted) > 1 {
		return trusted.IssuerOf(own.Leaf)
	}
	return ca.Certificate
}
