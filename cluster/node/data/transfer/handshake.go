package transfer

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/ssntp"
)

// protocol is negotiated by ALPN. After the TLS handshake the source sends three fields, and the
// target answers with two. A field is a length of one byte, followed by that many bytes.
//
//	source: attempt, secret, stream name (empty for the control connection)
//	target: refusal (empty if it accepts), secret
//
// The control connection presents the ticket's secret, and streams present the one in its answer.
const protocol = "ciao-move/1"

const maxField = 255

func validField(s string) bool { return s != "" && len(s) <= maxField }

type hello struct{ attempt, secret, stream string }

// exchange sends a hello, and returns the secret in the answer.
func (h hello) exchange(conn io.ReadWriter) (secret string, err error) {
	if err := writeFields(conn, h.attempt, h.secret, h.stream); err != nil {
		return "", err
	}
	var refusal string
	if err := readFields(conn, &refusal, &secret); err != nil {
		return "", err
	}
	if refusal != "" {
		return "", fmt.Errorf("%w: it refused this node: %q", cluster.ErrPermission, refusal)
	}
	return secret, nil
}

func writeFields(w io.Writer, fields ...string) error {
	var message []byte
	for _, field := range fields {
		field = field[:min(len(field), maxField)]
		message = append(append(message, byte(len(field))), field...)
	}
	_, err := w.Write(message)
	return err
}

func readFields(r io.Reader, fields ...*string) error {
	var buffer [maxField]byte
	for _, field := range fields {
		if _, err := io.ReadFull(r, buffer[:1]); err != nil {
			return err
		}
		value := buffer[:buffer[0]]
		if _, err := io.ReadFull(r, value); err != nil {
			return err
		}
		*field = string(value)
	}
	return nil
}

func baseTLS() *tls.Config {
	return &tls.Config{
		MinVersion:                  tls.VersionTLS13,
		NextProtos:                  []string{protocol},
		SessionTicketsDisabled:      true,
		DynamicRecordSizingDisabled: true,
	}
}

// serverTLS requires a certificate, which the listener verifies after the handshake so that it can
// tell the source why it refuses.
func (p *Port) serverTLS() *tls.Config {
	config := baseTLS()
	config.ClientAuth = tls.RequireAnyClientCert
	config.GetCertificate = func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return p.config.Certificate() }
	return config
}

// clientTLS accepts only one node, so no other learns the secret.
func (p *Port) clientTLS(node string) *tls.Config {
	config := baseTLS()
	config.InsecureSkipVerify = true // nodes' certificates have ids in place of host names
	config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return p.config.Certificate() }
	config.VerifyConnection = func(state tls.ConnectionState) error {
		peer, err := p.identify(state)
		if err != nil {
			return fmt.Errorf("%w: its certificate is refused: %w", cluster.ErrPermission, err)
		}
		if peer != node {
			return fmt.Errorf("%w: node %s answers in place of node %s; give each node its own address or launcher.move_port", cluster.ErrPermission, peer, node)
		}
		return nil
	}
	return config
}

// identify verifies that a peer is a compute node of this cluster, and returns its id.
func (p *Port) identify(state tls.ConnectionState) (string, error) {
	if len(state.PeerCertificates) == 0 || p.config.Roots == nil {
		return "", errors.New("a certificate or its CA is missing")
	}
	leaf, intermediates := state.PeerCertificates[0], x509.NewCertPool()
	for _, certificate := range state.PeerCertificates[1:] {
		intermediates.AddCert(certificate)
	}
	// Both ends have the certificates with which they are clients of the scheduler.
	_, err := leaf.Verify(x509.VerifyOptions{Roots: p.config.Roots(), Intermediates: intermediates, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}})
	if err != nil {
		return "", err
	}
	identity, err := ssntp.IdentityOf(leaf)
	if err != nil || identity.Roles&ssntp.RoleAgent == 0 {
		return "", errors.New("it is not a compute node's certificate")
	}
	return identity.ID.String(), p.config.Admit(leaf)
}
