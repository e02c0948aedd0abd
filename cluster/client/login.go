package client

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

const (
	// loginVersion is the version of the format (docs/develop/formats.md).
	loginVersion = "1"
	// maxLogin bounds a login file, which is about 2 KiB, or a mail that contains one.
	maxLogin = 1 << 20

	keyController  = "ciao-controller"
	keyControllers = "ciao-controllers"
)

// Login is the content of a login file: all that a user needs to reach one cluster.
//
// The file is PEM, with the settings as "ciao-KEY: VALUE" lines outside the blocks. Other programs
// skip those lines (RFC 7468), so it also works as their certificate, key and CA file.
type Login struct {
	Cluster    string // the cluster's name
	Controller string // host:port
	Tenant     string // id of the tenant to act for, or empty
	TenantName string // for display only
	Learned    string // as in [Config]; the address that worked last comes first

	Certificate *x509.Certificate
	Key         *pem.Block
	CAs         []*x509.Certificate // that sign the API's certificate; none means the system's
}

// setting is a "ciao-KEY: VALUE" line.
type setting struct {
	key   string
	value *string
}

func (l *Login) settings(version *string) []setting {
	return []setting{
		{"ciao-login", version},
		{"ciao-cluster", &l.Cluster},
		{keyController, &l.Controller},
		{keyControllers, &l.Learned},
		{"ciao-tenant", &l.TenantName},
		{"ciao-tenant-id", &l.Tenant},
	}
}

// Encode returns the login file. It contains the private key.
func (l Login) Encode() []byte {
	out := bytes.NewBufferString("# Keep this file secret: it has a private key. Use it with: ciao login FILE\n")
	for _, s := range l.settings(new(loginVersion)) {
		if *s.value != "" {
			fmt.Fprintf(out, "%s: %s\n", s.key, strings.Join(strings.Fields(*s.value), " "))
		}
	}
	out.Write(encodeCertificate(l.Certificate))
	out.Write(pem.EncodeToMemory(l.Key))
	for _, ca := range l.CAs {
		out.Write(encodeCertificate(ca))
	}
	return out.Bytes()
}

func encodeCertificate(c *x509.Certificate) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})
}

// ReadLogin reads a login file, also after Windows, a mail program or a CI system has re-encoded,
// indented or quoted it, or joined its lines. It may be in base64. A plain certificate with its key
// is a Login without a controller. Errors call the file name.
func ReadLogin(name string, r io.Reader) (Login, error) {
	text, err := readPEM(r)
	var login Login
	if err == nil {
		err = login.parseSettings(text)
	}
	if err == nil {
		err = login.parseBlocks(text)
	}
	if err != nil {
		return Login{}, failed(cluster.ErrInvalid, "%s: %w", name, err)
	}
	return login, nil
}

func (l *Login) parseSettings(text []byte) error {
	var version string
	settings := l.settings(&version)
	for line := range strings.Lines(string(text)) {
		key, value, _ := strings.Cut(line, ":")
		i := slices.IndexFunc(settings, func(s setting) bool { return strings.EqualFold(s.key, strings.TrimSpace(key)) })
		if i < 0 {
			continue
		}
		if *settings[i].value != "" {
			return fmt.Errorf("%s appears twice; keep each login in a file of its own", settings[i].key)
		}
		*settings[i].value = strings.TrimSpace(value)
	}
	if version != "" && version != loginVersion {
		return fmt.Errorf("this login file has version %q, and this ciao reads version %s; upgrade ciao", version, loginVersion)
	}
	return nil
}

func (l *Login) parseBlocks(text []byte) error {
	damaged := errors.New("the file is damaged or incomplete; copy it again, or ask an operator for a new one")
	missing := bytes.Count(text, []byte(pemBegin))
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		missing--
		if strings.HasSuffix(block.Type, "PRIVATE KEY") {
			l.Key = block
		}
		if block.Type != "CERTIFICATE" {
			continue
		}
		switch certificate, err := x509.ParseCertificate(block.Bytes); {
		case err != nil:
			return damaged
		case certificate.IsCA:
			l.CAs = append(l.CAs, certificate)
		case l.Certificate != nil:
			return errors.New("the file has several users' certificates; keep each login in a file of its own")
		default:
			l.Certificate = certificate
		}
	}
	if missing > 0 {
		return damaged
	}
	if l.Certificate == nil || l.Key == nil {
		return errors.New("not a login file, because it lacks a user's certificate or its key; an operator makes one with `ciao create certificate`")
	}
	if _, err := l.keyPair(); err != nil {
		return damaged
	}
	return nil
}

func (l Login) keyPair() (tls.Certificate, error) {
	return tls.X509KeyPair(encodeCertificate(l.Certificate), pem.EncodeToMemory(l.Key))
}

// Operator reports whether the certificate is an operator's.
func (l Login) Operator() bool {
	return slices.Equal(l.Certificate.Subject.Organization, []string{api.Admin})
}

// NamesUser reports whether the certificate stands for a user, whose roles only the cluster knows.
func (l Login) NamesUser() bool {
	organization := l.Certificate.Subject.Organization
	return len(organization) == 1 && strings.HasPrefix(organization[0], api.UserPrefix)
}

// SameUser reports whether two logins have the same cluster, user and tenants, so that one renews
// the other.
func (l Login) SameUser(other Login) bool {
	a, b := l.Certificate, other.Certificate
	return bytes.Equal(a.RawSubject, b.RawSubject) && len(a.AuthorityKeyId) > 0 && certs.SameCluster(a, b)
}

// difference says why [Login.SameUser] is false.
func (l Login) difference(other Login) string {
	a, b := l.Certificate, other.Certificate
	switch {
	case !certs.SameCluster(a, b):
		return "the new file is from another CA, so from another cluster or one that was set up again"
	case a.Subject.CommonName != b.Subject.CommonName:
		return fmt.Sprintf("the new file is for the user %q", b.Subject.CommonName)
	case !bytes.Equal(a.RawSubject, b.RawSubject):
		return "the new file is for another tenant or role"
	}
	return "the certificates do not identify their CA"
}

// Client returns a client for a login that need not be in a file. origin is as in [Config].
func (l Login) Client(origin string) (*Client, error) {
	config := Config{Controller: l.Controller, Learned: l.Learned, Tenant: l.Tenant, Origin: origin}
	pair, err := l.keyPair()
	if err != nil {
		return nil, failed(cluster.ErrInvalid, "%s: %w", origin, err)
	}
	var roots *x509.CertPool
	if len(l.CAs) > 0 {
		roots = x509.NewCertPool()
	}
	for _, ca := range l.CAs {
		roots.AddCert(ca)
	}
	return newClient(config, tlsConfig(pair, roots))
}
