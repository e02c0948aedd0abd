package client

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/url"
	"os"
	"strconv"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/redact"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// Environment variables that select a cluster.
const (
	EnvContext    = "CIAO_CONTEXT"                // name of a saved login
	EnvController = "CIAO_CONTROLLER"             // host, host:port or URL of the controller, or a list
	EnvClientCert = "CIAO_CLIENT_CERT_FILE"       // the user's certificate and key in one PEM file
	EnvAdminCert  = "CIAO_ADMIN_CLIENT_CERT_FILE" // the same for an operator
	EnvAPIKey     = "CIAO_API_KEY"                // an API key, which is used instead of those certificates
	EnvCA         = "CIAO_CA_CERT_FILE"           // the cluster's CA certificate
	EnvTenant     = "CIAO_TENANT_ID"              // id or name of the tenant to act for
)

// Environment variables that have a file's content in place of its path, as it is or in base64.
const (
	EnvClientCertText = "CIAO_CLIENT_CERT"
	EnvAdminCertText  = "CIAO_ADMIN_CLIENT_CERT"
	EnvCAText         = "CIAO_CA_CERT"

	fileSuffix = "_FILE" // turns each into the variable for a path
)

const defaultPort = 8889 // of the API

// Config selects a cluster and the caller's identity. [Lookup] finds one.
type Config struct {
	Controller  string // host, host:port or https URL; or several, separated by commas
	Certificate string // file with the user's certificate and key
	APIKey      string // used instead of Certificate
	Anonymous   bool   // no credential: for logging in, and for [Client.WithToken]
	CA          string // file with the cluster's CA certificate; empty means the system's CAs
	Tenant      string // id or name; empty is the certificate's only one, or all for an operator
	Operator    bool   // the certificate should be an operator's
	Context     string // name of the context that these settings come from, if any
	// Origin tells error messages where the settings come from, such as a file name. Empty means
	// the environment variables.
	Origin string
	// Learned lists controllers as host:port, separated by commas. They are tried first. Unlike
	// those of Controller, they are replaced by the ones that the cluster names, also in the saved
	// Context.
	Learned string
	// CertificateText and CAText replace Certificate and CA with those files' content, as it is
	// or in base64. CertificateText has a private key, and so may CAText, so do not log a Config.
	CertificateText, CAText string
}

func (c Config) certificate() pemSource {
	return pemSource{c.Certificate, c.CertificateText, "the certificate's text"}
}
func (c Config) ca() pemSource { return pemSource{file: c.CA, text: c.CAText} }

// HasCertificate reports whether there is a client certificate, as a file or as text.
func (c Config) HasCertificate() bool { return c.certificate().given() }

// FromEnvironment reads only the environment, and no contexts; admin takes the operator's
// certificate. Most programs should call [Lookup].
func FromEnvironment(admin bool) Config {
	config := Config{
		Controller:  os.Getenv(EnvController),
		Certificate: os.Getenv(EnvClientCert),
		APIKey:      strings.TrimSpace(os.Getenv(EnvAPIKey)),
		CA:          os.Getenv(EnvCA),
		Tenant:      os.Getenv(EnvTenant),

		CertificateText: os.Getenv(EnvClientCertText),
		CAText:          os.Getenv(EnvCAText),
	}
	if admin {
		config.Certificate, config.CertificateText, config.Operator = os.Getenv(EnvAdminCert), os.Getenv(EnvAdminCertText), true
	}
	return config
}

// source names what the user should check when a setting is wrong.
func (c Config) source(variable string) string {
	if c.Origin != "" {
		return c.Origin
	}
	return variable
}

func (c Config) certificateVariable() string {
	if c.Operator {
		return EnvAdminCert
	}
	return EnvClientCert
}

// complete reports settings that are missing, or that contain a credential by mistake.
func (c Config) complete() error {
	const needsPath = "%s must be a path, but it contains a private key or a token; give a file's name, or put the text of %s in %s"
	switch {
	case c.Certificate != "" && c.CertificateText != "":
		return failed(cluster.ErrInvalid, "the client certificate is given both as a file and as text; give only one")
	case c.CA != "" && c.CAText != "":
		return failed(cluster.ErrInvalid, "the CA certificate is given both as a file and as text; give only one")
	case c.APIKey == "" && !c.Anonymous && redact.HasKey(c.Certificate):
		variable := EnvClientCert
		if c.Operator || c.Certificate == os.Getenv(EnvAdminCert) { // Lookup may have taken either
			variable = EnvAdminCert + " or " + variable
		}
		return failed(cluster.ErrInvalid, needsPath, variable, "a login file", strings.ReplaceAll(variable, fileSuffix, ""))
	case redact.HasKey(c.CA):
		return failed(cluster.ErrInvalid, needsPath, EnvCA, "the CA's certificate", EnvCAText)
	case strings.Contains(c.CA, pemBegin):
		return failed(cluster.ErrInvalid, "%s must be a path, but it contains a certificate; give a file's name, or put the text in %s", EnvCA, EnvCAText)
	case redact.HasKey(c.APIKey) && !strings.Contains(c.APIKey, "ciao_") && !strings.Contains(c.APIKey, "ciao1."): // it must not be sent
		return failed(cluster.ErrInvalid, "the API key contains a private key; put the text of a login file in %s, and unset %s", EnvClientCertText, EnvAPIKey)
	case redact.HasKey(c.Tenant):
		return failed(cluster.ErrInvalid, "the tenant's name contains a private key or a token; check --tenant and %s", EnvTenant)
	case strings.ContainsFunc(c.APIKey, func(r rune) bool { return r <= ' ' || r > '~' }):
		return failed(cluster.ErrInvalid, "the API key has spaces or characters that no key has; set %s to the output of `ciao create api-key`", EnvAPIKey)
	case c.Controller == "" && c.APIKey != "":
		return failed(cluster.ErrInvalid, "%s is set, so set %s to the controller's host and %s to the cluster's CA certificate; or unset it", EnvAPIKey, EnvController, EnvCA)
	case c.Controller == "" && !c.HasCertificate():
		return failed(cluster.ErrInvalid, "no cluster is selected; run `ciao login FILE` with the file from your operator, or set %s and %s; "+
			"for a cluster in a development VM, run `eval \"$(ccloudvm env NAME)\"`", EnvController, c.certificateVariable())
	case c.Controller == "":
		return failed(cluster.ErrInvalid, "set %s to the controller's host, or use --context", EnvController)
	case c.APIKey != "" || c.Anonymous || c.CertificateText != "":
	case c.Certificate == "" && c.Operator:
		return failed(cluster.ErrInvalid, "set %s to the file with an operator's certificate and key, or use --context", EnvAdminCert)
	case c.Certificate == "":
		return failed(cluster.ErrInvalid, "set %s to the file with your certificate and key, or use --context", EnvClientCert)
	}
	return nil
}

// URL returns the first address of Controller as an https URL with a port.
func (c Config) URL() (*url.URL, error) {
	all, err := c.urls()
	if err != nil {
		return nil, err
	}
	return all[0], nil
}

// urls returns the addresses of Controller, at least one.
func (c Config) urls() (all []*url.URL, err error) {
	if redact.HasKey(c.Controller) { // it must not reach a name server
		return nil, failed(cluster.ErrInvalid, "the controller's address contains a private key or a token; check %s", c.source(EnvController))
	}
	addresses := splitList(c.Controller)
	if len(addresses) == 0 {
		addresses = []string{c.Controller} // for the error
	}
	all = make([]*url.URL, len(addresses))
	for i, address := range addresses {
		if all[i], err = c.parseAddress(address); err != nil {
			return nil, err
		}
	}
	return all, nil
}

func (c Config) parseAddress(address string) (*url.URL, error) {
	text := address
	if ip := net.ParseIP(text); ip != nil {
		text = net.JoinHostPort(text, strconv.Itoa(defaultPort)) // IPv6 needs brackets
	}
	if !strings.Contains(text, "://") {
		text = "https://" + text
	}
	base, err := url.Parse(text)
	if err != nil || base.Scheme != "https" || base.Hostname() == "" {
		return nil, failed(cluster.ErrInvalid, "%q is not a host, a host:port or an https URL; check %s", address, c.source(EnvController))
	}
	if base.Port() == "" {
		base.Host = net.JoinHostPort(base.Hostname(), strconv.Itoa(defaultPort))
	}
	return base, nil
}

// keyPair returns an empty pair if the client has no certificate.
func (c Config) keyPair() (pair tls.Certificate, err error) {
	if c.APIKey != "" || c.Anonymous {
		return pair, nil
	}
	if c.CertificateText != "" {
		login, err := c.certificate().login()
		if err != nil {
			return pair, err
		}
		return login.keyPair()
	}
	text, err := readText(c.Certificate)
	if err == nil {
		pair, err = tls.X509KeyPair(text, text)
	}
	if err != nil {
		return pair, failed(cluster.ErrInvalid, "cannot read a client certificate and its key from %s (%w); check %s", c.Certificate, err, c.source(EnvClientCert))
	}
	return pair, nil
}

func (c Config) caVariable() string {
	if c.CAText != "" {
		return EnvCAText
	}
	return EnvCA
}

func (c Config) roots() (*x509.CertPool, error) {
	if !c.ca().given() {
		return nil, nil // the system's
	}
	data, err := c.ca().read()
	if err != nil {
		return nil, failed(cluster.ErrInvalid, "cannot read the cluster's CA certificate (%w); check %s", err, c.caVariable())
	}
	switch pool := x509.NewCertPool(); {
	case pool.AppendCertsFromPEM(data):
		return pool, nil
	case c.CAText != "":
		return nil, failed(cluster.ErrInvalid, "the CA's text has no complete certificate; set %s to the content of the cluster's ca.pem, as it is or in base64, or %s to its path", EnvCAText, EnvCA)
	}
	return nil, failed(cluster.ErrInvalid, "%s has no certificate in PEM format; check %s", c.CA, EnvCA)
}

// Authorities returns the certificates in CA or CAText. It fails if there are none.
func (c Config) Authorities() (certs.Trust, error) {
	text, err := c.ca().read()
	if err != nil {
		return nil, failed(cluster.ErrInvalid, "cannot read the cluster's CA certificate (%w); check %s", err, c.caVariable())
	}
	return certs.ParseCertificates(text)
}

// TLS returns the settings with which a client connects, for requests that [Client] does not make.
func (c Config) TLS() (*tls.Config, error) {
	pair, err := c.keyPair()
	if err != nil {
		return nil, err
	}
	roots, err := c.roots()
	if err != nil {
		return nil, err
	}
	return tlsConfig(pair, roots), nil
}

func tlsConfig(pair tls.Certificate, roots *x509.CertPool) *tls.Config {
	secure := &tls.Config{MinVersion: tls.VersionTLS13, RootCAs: roots}
	if len(pair.Certificate) > 0 {
		secure.Certificates = []tls.Certificate{pair}
	}
	return secure
}
