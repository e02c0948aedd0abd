package certs

import (
	"cmp"
	"crypto"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/ssntp"
)

// Subject is what a certificate says about its holder.
type Subject struct {
	// Identity is for a node's certificate, which needs both fields.
	Identity ssntp.Identity
	// User and Tenants are for a user's certificate: CommonName and Organization.
	User    string
	Tenants []string
	// Names are the DNS names and IP addresses of a server. With neither identity nor user, the
	// certificate is for an HTTPS server.
	Names []string
	// Lifetime begins now; zero means LeafLifetime. It never exceeds the authority's.
	Lifetime time.Duration
}

// Node is the subject of a daemon's certificate. A scheduler's needs the names that its clients
// dial.
func Node(id ssntp.ID, roles ssntp.Role, names ...string) Subject {
	return Subject{Identity: ssntp.Identity{ID: id, Roles: roles}, Names: names}
}

// User is the subject of a user's certificate.
func User(name string, tenants ...string) Subject {
	return Subject{User: name, Tenants: tenants}
}

// Web is the subject of an HTTPS server's certificate.
func Web(names ...string) Subject { return Subject{Names: names} }

// SubjectOf is what the successor of a certificate says about its holder.
func SubjectOf(c *x509.Certificate) Subject {
	said := Inspect(c)
	if said.Kind == "user" {
		return Subject{User: said.Name, Tenants: said.Tenants, Names: said.Names}
	}
	return Subject{Identity: said.Identity, Names: said.Names}
}

// Issue makes a key and a certificate for it.
func (a *Authority) Issue(s Subject) (*Pair, error) {
	key, err := NewKey()
	if err != nil {
		return nil, err
	}
	certificate, err := a.sign(s, key.Public())
	if err != nil {
		return nil, err
	}
	return &Pair{Certificate: certificate, Key: key}, nil
}

// Sign makes a certificate, in PEM, for the key of a signing request in PEM or DER. It ignores
// everything else in the request.
func (a *Authority) Sign(request []byte, s Subject) ([]byte, error) {
	parsed, err := ParseRequest(request)
	if err != nil {
		return nil, err
	}
	certificate, err := a.sign(s, parsed.PublicKey)
	if err != nil {
		return nil, err
	}
	return encodePEM(pemCertificate, certificate.Raw), nil
}

// Renew makes the successor of a certificate, for the same holder and key. It is signed by the same
// CA, which must be an [Authority.Active] one.
func (a *Authority) Renew(c *x509.Certificate) (_ *x509.Certificate, err error) {
	for _, issuer := range a.Active() {
		if err = c.CheckSignatureFrom(issuer.Certificate); err == nil {
			return issuer.sign(SubjectOf(c), c.PublicKey)
		}
	}
	return nil, fmt.Errorf("certs: renew the certificate of %q, which the authority %q did not issue: %w", c.Subject.CommonName, a.Certificate.Subject.CommonName, err)
}

func (a *Authority) sign(s Subject, public crypto.PublicKey) (*x509.Certificate, error) {
	if err := s.validate(); err != nil {
		return nil, err
	}
	now := time.Now()
	if !now.Before(a.Certificate.NotAfter) {
		return nil, fmt.Errorf("certs: the authority %q expired at %v; make a new one", a.Certificate.Subject.CommonName, a.Certificate.NotAfter)
	}
	template, err := newTemplate(now, min(cmp.Or(s.Lifetime, LeafLifetime), a.Certificate.NotAfter.Sub(now)))
	if err != nil {
		return nil, err
	}
	s.fill(template)
	return create(template, a.Certificate, public, a.key.signer)
}

func (s *Subject) validate() error {
	node := s.Identity != (ssntp.Identity{})
	switch {
	case node && (s.Identity.ID.IsZero() || s.Identity.Roles == 0):
		return errors.New("certs: a node's certificate needs an id and at least one role")
	case node && s.User != "":
		return errors.New("certs: a certificate is for a node or for a user, not for both")
	case s.User != "" && len(s.Tenants) == 0:
		return fmt.Errorf("certs: the certificate of user %q needs at least one tenant", s.User)
	case s.User == "" && len(s.Tenants) > 0:
		return errors.New("certs: a certificate with tenants needs the name of a user")
	case !node && s.User == "" && len(s.Names) == 0:
		return errors.New("certs: a certificate needs an identity, a user or the names of a server")
	case slices.Contains(s.Names, ""):
		return errors.New("certs: a server name is empty")
	}
	return nil
}

func (s *Subject) fill(template *x509.Certificate) {
	template.KeyUsage = x509.KeyUsageDigitalSignature
	for _, name := range s.Names {
		if ip := net.ParseIP(name); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, name)
		}
	}
	if len(s.Names) > 0 {
		template.ExtKeyUsage = append(template.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
	}
	switch {
	case s.Identity.Roles != 0:
		template.Subject = pkix.Name{CommonName: s.Identity.Roles.String() + " " + s.Identity.ID.String()}
		template.URIs = []*url.URL{s.Identity.URI()}
		template.UnknownExtKeyUsage = s.Identity.Roles.OIDs()
		template.ExtKeyUsage = append(template.ExtKeyUsage, x509.ExtKeyUsageClientAuth)
	case s.User != "":
		template.Subject = pkix.Name{CommonName: s.User, Organization: s.Tenants}
		template.ExtKeyUsage = append(template.ExtKeyUsage, x509.ExtKeyUsageClientAuth)
	default:
		template.Subject = pkix.Name{CommonName: s.Names[0]}
	}
}
