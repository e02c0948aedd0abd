package certs

import (
	"cmp"
	"crypto"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
)

const (
	pemCertificate = "CERTIFICATE"
	pemRequest     = "CERTIFICATE REQUEST"
	pemKey         = "PRIVATE KEY"
)

// Pair is a certificate with its private key.
type Pair struct {
	Certificate *x509.Certificate
	Key         crypto.Signer
}

// TLS returns the form that crypto/tls and package ssntp use.
func (p *Pair) TLS() *tls.Certificate {
	return &tls.Certificate{Certificate: [][]byte{p.Certificate.Raw}, PrivateKey: p.Key, Leaf: p.Certificate}
}

// Save writes both to PEM files, whole or not at all. It writes the key first, so that no
// certificate is ever without its key.
func (p *Pair) Save(certFile, keyFile string) error {
	if err := SaveKey(keyFile, p.Key); err != nil {
		return err
	}
	return SaveCertificate(certFile, p.Certificate)
}

// PEM is the certificate with its key behind it, in one text. It is a secret.
func (p *Pair) PEM() ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(p.Key)
	if err != nil {
		return nil, fmt.Errorf("certs: encode a key: %w", err)
	}
	return append(encodePEM(pemCertificate, p.Certificate.Raw), encodePEM(pemKey, der)...), nil
}

// SaveKey writes a private key as PKCS #8 with mode 0600.
func SaveKey(file string, key crypto.Signer) error { return Keyring{{signer: key}}.Save(file) }

// SaveCertificate writes a certificate with mode 0644.
func SaveCertificate(file string, certificate *x509.Certificate) error {
	return writeFile(file, encodePEM(pemCertificate, certificate.Raw), 0o644)
}

var errOtherKey = errors.New("the private key does not match the certificate")

// Load reads a certificate and its key, and checks that they belong together.
func Load(certFile, keyFile string) (*Pair, error) {
	return loadFiles(certFile, keyFile, func(chain Trust, keys Keyring) (*Pair, error) {
		key, found := keys.Find(chain[0])
		if !found {
			return nil, errOtherKey
		}
		return &Pair{Certificate: chain[0], Key: key.signer}, nil
	})
}

func loadFiles[T any](certFile, keyFile string, combine func(Trust, Keyring) (*T, error)) (loaded *T, err error) {
	certificates, noCertificates := os.ReadFile(certFile)
	keys, noKeys := os.ReadFile(keyFile)
	if err = cmp.Or(noCertificates, noKeys); err == nil {
		loaded, err = parseFiles(certificates, keys, combine)
	}
	if err != nil {
		return nil, fmt.Errorf("certs: load %s and %s: %w", certFile, keyFile, err)
	}
	return loaded, nil
}

func parseFiles[T any](certificates, keys []byte, combine func(Trust, Keyring) (*T, error)) (*T, error) {
	all, badCertificates := ParseCertificates(certificates)
	ring, badKeys := ParseKeyring(keys)
	if err := cmp.Or(badCertificates, badKeys); err != nil {
		return nil, err
	}
	return combine(all, ring)
}

// LoadKey reads a private key in PKCS #8.
func LoadKey(file string) (crypto.Signer, error) {
	b, err := os.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("certs: read a key: %w", err)
	}
	key, err := x509.ParsePKCS8PrivateKey(derOf(b, pemKey))
	if err != nil {
		return nil, fmt.Errorf("certs: read the key in %s: %w", file, err)
	}
	signer, ok := key.(crypto.Signer)
	if !ok {
		return nil, fmt.Errorf("certs: %s holds a key that cannot sign", file)
	}
	return signer, nil
}

// LoadCertificate reads the first certificate of a PEM file.
func LoadCertificate(file string) (*x509.Certificate, error) {
	b, err := os.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("certs: read a certificate: %w", err)
	}
	certificate, err := ParseCertificate(b)
	if err != nil {
		return nil, fmt.Errorf("%w (in %s)", err, file)
	}
	return certificate, nil
}

// ParseCertificate reads a certificate in PEM or DER.
func ParseCertificate(b []byte) (*x509.Certificate, error) {
	certificate, err := x509.ParseCertificate(derOf(b, pemCertificate))
	if err != nil {
		return nil, fmt.Errorf("certs: read a certificate: %w", err)
	}
	return certificate, nil
}

// ParseCertificates reads all certificates in PEM, or one in DER. It returns at least one.
func ParseCertificates(b []byte) (all []*x509.Certificate, err error) {
	for block, rest := pem.Decode(b); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != pemCertificate {
			continue
		}
		certificate, err := ParseCertificate(block.Bytes)
		if err != nil {
			return nil, err
		}
		all = append(all, certificate)
	}
	if len(all) > 0 {
		return all, nil
	}
	certificate, err := ParseCertificate(b)
	if err != nil {
		return nil, err
	}
	return append(all, certificate), nil
}

// LoadPool reads the authorities of peers' certificates.
func LoadPool(file string) (*x509.CertPool, error) {
	b, err := os.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("certs: read authorities: %w", err)
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(b) {
		return nil, fmt.Errorf("certs: %s holds no certificate in PEM", file)
	}
	return pool, nil
}

// NewRequest makes a signing request for a key, in PEM.
func NewRequest(key crypto.Signer) ([]byte, error) {
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key)
	if err != nil {
		return nil, fmt.Errorf("certs: make a signing request: %w", err)
	}
	return encodePEM(pemRequest, der), nil
}

// ParseRequest reads a signing request in PEM or DER, and checks that it was signed by its own key.
func ParseRequest(b []byte) (*x509.CertificateRequest, error) {
	request, err := x509.ParseCertificateRequest(derOf(b, pemRequest))
	if err != nil {
		return nil, fmt.Errorf("certs: read the signing request: %w", err)
	}
	if err := request.CheckSignature(); err != nil {
		return nil, fmt.Errorf("certs: the signing request is not signed by its own key: %w", err)
	}
	return request, nil
}

func encodePEM(kind string, der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
}

// derOf returns the first block of a kind, or the input when it is not PEM.
func derOf(b []byte, kind string) []byte {
	rest := b
	for {
		block, more := pem.Decode(rest)
		if block == nil {
			return b
		}
		if block.Type == kind {
			return block.Bytes
		}
		rest = more
	}
}

// writeFile replaces a file in one step. After a crash there is the old or the new one.
func writeFile(name string, content []byte, mode fs.FileMode) error {
	if err := replace(name, content, mode); err != nil {
		return fmt.Errorf("certs: write %s: %w", name, err)
	}
	return nil
}
