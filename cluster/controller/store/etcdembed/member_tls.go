package etcdembed

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
)

// memberName is the only name in a member's certificate, so that addresses may change.
const memberName = "member.store.ciao"

// issue writes a new certificate for this member, and that of the CA which signs it. The CA's key
// is derived from Peers.Key and the store's token, and is never stored. Thus no other certificate
// of the cluster opens the store's port, and neither does one of the store before a restore.
func (m *member) issue() (info transport.TLSInfo, err error) {
	signer, err := m.signer(m.peers.Key)
	if err != nil {
		return info, err
	}
	// They do not expire, so that neither a wrong clock nor a long uptime costs the quorum.
	from, until := time.Unix(0, 0), time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC)
	authority := &x509.Certificate{
		Subject:               pkix.Name{CommonName: "ciao store"},
		NotBefore:             from,
		NotAfter:              until,
		KeyUsage:              x509.KeyUsageCertSign,
		BasicConstraintsValid: true,
		IsCA:                  true,
	}
	own := &x509.Certificate{
		Subject:     pkix.Name{CommonName: memberName},
		DNSNames:    []string{memberName},
		NotBefore:   from,
		NotAfter:    until,
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		return info, err
	}
	var authorities [][]byte
	for _, key := range append(slices.Clip(m.peers.Trusted), m.peers.Key) {
		signer, err := m.signer(key)
		if err != nil {
			return info, err
		}
		der, err := x509.CreateCertificate(rand.Reader, authority, authority, signer.Public(), signer)
		if err != nil {
			return info, err
		}
		authorities = append(authorities, der)
	}
	ownDER, ownErr := x509.CreateCertificate(rand.Reader, own, authority, public, signer)
	keyDER, keyErr := x509.MarshalPKCS8PrivateKey(private)
	dir := filepath.Join(m.config.Dir, "peer")
	if err := errors.Join(ownErr, keyErr, os.MkdirAll(dir, 0o700)); err != nil {
		return info, err
	}
	info = transport.TLSInfo{
		TrustedCAFile:       filepath.Join(dir, "ca.pem"),
		CertFile:            filepath.Join(dir, "member.pem"),
		KeyFile:             filepath.Join(dir, "member-key.pem"),
		ClientCertAuth:      true,
		ServerName:          memberName,
		SkipClientSANVerify: true,
	}
	return info, errors.Join(
		writePEM(info.TrustedCAFile, "CERTIFICATE", authorities...),
		writePEM(info.CertFile, "CERTIFICATE", ownDER),
		writePEM(info.KeyFile, "PRIVATE KEY", keyDER),
	)
}

// signer derives the key of the store's CA.
func (m *member) signer(key func(purpose string) ([]byte, error)) (ed25519.PrivateKey, error) {
	seed, err := key("ciao store peers " + m.record.Token)
	if err != nil {
		return nil, err
	}
	if len(seed) != ed25519.SeedSize {
		return nil, fmt.Errorf("the key has %d bytes instead of %d", len(seed), ed25519.SeedSize)
	}
	return ed25519.NewKeyFromSeed(seed), nil
}

func writePEM(name, kind string, blocks ...[]byte) error {
	var text []byte
	for _, der := range blocks {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})...)
	}
	return os.WriteFile(name, text, 0o600)
}
