package apiserver

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/internal/access"
	"github.com/ciaocloud/ciao/ssntp"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// credential is what a request authenticates with. At most one field is set.
type credential struct {
	token       string
	certificate *x509.Certificate // verified
}

// identify authenticates a request. A bearer token replaces the connection's certificate, even if
// it is not valid, so that a request never has more rights than its token.
func (s *Server) identify(r *http.Request) (access.Caller, credential, error) {
	if scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " "); strings.EqualFold(scheme, "Bearer") {
		proof := credential{token: strings.TrimSpace(token)}
		who, err := s.config.Users.IdentifyToken(r.Context(), proof.token)
		return who, proof, err
	}
	leaf, err := s.verify(connectionOf(r.Context()), r.TLS)
	if err != nil {
		return access.Caller{}, credential{}, s.lapsed(r.Context(), leaf, unauthenticated(err))
	}
	who, err := s.holderOf(r.Context(), leaf)
	if errors.Is(err, cluster.ErrPermission) {
		err = s.lapsed(r.Context(), leaf, err)
	}
	return who, credential{certificate: leaf}, err
}

// lapsed adds the holder of a refused certificate to the error. leaf is nil unless the cluster's CA
// has signed it, so nobody can write records in another's name.
func (s *Server) lapsed(ctx context.Context, leaf *x509.Certificate, why error) error {
	if leaf == nil || len(leaf.UnknownExtKeyUsage) > 0 {
		return why
	}
	lapsed := &access.Lapsed{Err: why, Name: leaf.Subject.CommonName, By: cluster.ByCertificate, CredentialID: leaf.SerialNumber.Text(16)}
	if who, err := s.holderOf(ctx, leaf); err == nil {
		lapsed.Name, lapsed.Tenant = who.Name, s.config.Audit.Home(who)
	}
	return lapsed
}

// holderOf returns the caller that a verified certificate stands for.
func (s *Server) holderOf(ctx context.Context, leaf *x509.Certificate) (who access.Caller, err error) {
	organization := leaf.Subject.Organization
	id, named := state.UserOf(organization)
	switch {
	case len(leaf.UnknownExtKeyUsage) > 0 || len(organization) == 0:
		return who, unauthenticated(errors.New("this is the certificate of a daemon; use an operator's or a tenant's"))
	case slices.Equal(organization, []string{api.Admin}):
		who = access.Caller{Name: leaf.Subject.CommonName, Operator: true}
	case len(organization) > 1 && named:
		return who, unauthenticated(errors.New("the client certificate does not name exactly one user; ask an operator for a new one"))
	case named:
		if who, err = s.config.Users.IdentifyUser(ctx, id); err != nil {
			return access.Caller{}, err
		}
	default:
		who = access.Caller{Name: leaf.Subject.CommonName, Roles: map[string]cluster.Role{}}
		for _, tenant := range organization {
			if tenant != "" { // the empty scope is the operator's
				who.Roles[tenant] = cluster.RoleOwner
			}
		}
	}
	who.By, who.CredentialID, who.Expires = cluster.ByCertificate, leaf.SerialNumber.Text(16), leaf.NotAfter
	return who, nil
}

// identifyNode reads the id of a node from the connection's certificate.
func (s *Server) identifyNode(conn *connection, state *tls.ConnectionState) (id string, proof *x509.Certificate, err error) {
	return s.identifyDaemon(conn, state, ssntp.RoleAgent|ssntp.RoleNetAgent, "this is for nodes: the certificate of a launcher is needed")
}

// identifyPeer reads the SSNTP id of a controller from the connection's certificate.
func (s *Server) identifyPeer(conn *connection, state *tls.ConnectionState) (id string, proof *x509.Certificate, err error) {
	id, proof, err = s.identifyDaemon(conn, state, ssntp.RoleController, "this is for controllers: the certificate of a controller is needed")
	if errors.Is(err, certs.ErrRevoked) { // the caller then stops serving
		err = cluster.WithCause(err, cluster.CauseRevoked)
	}
	return id, proof, err
}

// identifyDaemon accepts a certificate with any of the roles.
func (s *Server) identifyDaemon(conn *connection, state *tls.ConnectionState, roles ssntp.Role, otherwise string) (string, *x509.Certificate, error) {
	leaf, err := s.verify(conn, state)
	if err != nil {
		return "", nil, unauthenticated(err)
	}
	identity, err := ssntp.IdentityOf(leaf)
	if err != nil || identity.Roles&roles == 0 {
		return "", nil, unauthenticated(errors.New(otherwise))
	}
	return identity.ID.String(), leaf, nil
}

// verify checks the connection's certificate against the cluster's CA. Signatures are checked once
// for each connection, and expiry and revocation every time. It returns a genuine certificate that
// has expired or was revoked together with the error.
func (s *Server) verify(conn *connection, state *tls.ConnectionState) (*x509.Certificate, error) {
	if state == nil || len(state.PeerCertificates) == 0 {
		return nil, errors.New("the API needs a client certificate or an API key: run `ciao login FILE`, or set CIAO_CLIENT_CERT_FILE or CIAO_API_KEY")
	}
	leaf, now := state.PeerCertificates[0], time.Now()
	if until := conn.verifiedUntil.Load(); until == nil || now.After(*until) {
		intermediates := x509.NewCertPool()
		for _, certificate := range state.PeerCertificates[1:] {
			intermediates.AddCert(certificate)
		}
		options := x509.VerifyOptions{
			Roots:         s.config.ClientCAs,
			Intermediates: intermediates,
			KeyUsages:     []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
		}
		chains, err := leaf.Verify(options)
		if err != nil {
			if options.CurrentTime = leaf.NotAfter; now.After(leaf.NotAfter) {
				if _, forged := leaf.Verify(options); forged == nil {
					return leaf, refusal(leaf, err)
				}
			}
			return nil, refusal(leaf, err)
		}
		first := slices.MinFunc(chains[0], func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
		conn.verifiedUntil.Store(&first.NotAfter)
	}
	return leaf, s.stillGood(leaf, now)
}

// stillGood checks a verified certificate for expiry and revocation.
func (s *Server) stillGood(certificate *x509.Certificate, now time.Time) error {
	if now.After(certificate.NotAfter) {
		return outsideValidity(certificate, now)
	}
	if s.config.Admit == nil {
		return nil
	}
	switch err := s.config.Admit(certificate); {
	case errors.Is(err, certs.ErrKeyRevoked):
		return cluster.WithCause(fmt.Errorf("the client certificate was refused: %w, because its machine is no longer a controller; "+
			"get a new one with `sudo ciao create certificate NAME --operator` on a controller", err), cluster.CauseRevoked)
	case err != nil:
		return fmt.Errorf("the client certificate was refused: %w; ask an operator for a new one", err)
	}
	return nil
}

func refusal(leaf *x509.Certificate, err error) error {
	var invalid x509.CertificateInvalidError
	if errors.As(err, &invalid) && invalid.Reason == x509.Expired {
		return outsideValidity(leaf, time.Now())
	}
	var unknown x509.UnknownAuthorityError
	if errors.As(err, &unknown) {
		return errors.New("the client certificate was not issued by this cluster's CA; ask this cluster's operator for one")
	}
	return errors.New("the client certificate cannot be used here: " + err.Error())
}

// outsideValidity includes the controller's time, because its clock may be what is wrong.
func outsideValidity(leaf *x509.Certificate, now time.Time) error {
	utc := func(t time.Time) string { return t.UTC().Format("2006-01-02 15:04 MST") }
	if now.Before(leaf.NotBefore) {
		return fmt.Errorf("the client certificate is not valid before %s, and the controller's clock says %s; ask an operator to check that clock", utc(leaf.NotBefore), utc(now))
	}
	return fmt.Errorf("the client certificate expired on %s (the controller's clock says %s); ask an operator for a new one", utc(leaf.NotAfter), utc(now))
}

// unauthenticated gives the reason why a credential is not valid the class that Users gives it.
func unauthenticated(why error) error { return fmt.Errorf("%w: %w", cluster.ErrPermission, why) }
