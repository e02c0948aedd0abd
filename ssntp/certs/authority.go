// Package certs makes and reads the certificates of a cluster: of its authority, its daemons, its
// users and its HTTPS interface. A private key never has to leave its machine, and the authority
// chooses what a certificate says, not the request. Start reading at [Authority] and [Subject].
//
// A daemon's certificate has its roles as extended key usages and its id as the name
// ciao://node/<uuid>. A user's has the tenants in Organization and the user in CommonName. Files
// are PEM; keys have mode 0600.
package certs

import (
	"cmp"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"time"
)

// Default lifetimes.
const (
	AuthorityLifetime = 10 * 365 * 24 * time.Hour
	LeafLifetime      = 365 * 24 * time.Hour
)

// backdate is how long before its creation a certificate becomes valid. Other clocks may be a
// little behind, and this machine's may be ahead and be corrected later. Otherwise the cluster
// would refuse its own daemons until that time has come again. It is a small part of the lifetime,
// because others renew certificates by the part that has passed.
func backdate(lifetime time.Duration) time.Duration {
	return max(5*time.Minute, min(lifetime/10, 48*time.Hour))
}

// Authority signs certificates. It is safe for use by several goroutines.
type Authority struct {
	Certificate *x509.Certificate
	key         Key
	all         *generations
}

// NewAuthority makes a self-signed authority with a new key. A zero lifetime means
// AuthorityLifetime. The authority cannot sign other authorities.
func NewAuthority(name string, lifetime time.Duration) (*Authority, error) {
	if name == "" {
		return nil, errors.New("certs: an authority needs a name")
	}
	return newAuthority(pkix.Name{CommonName: name}, lifetime)
}

func newAuthority(name pkix.Name, lifetime time.Duration) (*Authority, error) {
	key, err := NewKey()
	if err != nil {
		return nil, err
	}
	template, err := newTemplate(time.Now(), cmp.Or(lifetime, AuthorityLifetime))
	if err != nil {
		return nil, err
	}
	template.Subject = name
	template.IsCA = true
	template.MaxPathLenZero = true
	template.KeyUsage = x509.KeyUsageCertSign | x509.KeyUsageCRLSign
	certificate, err := create(template, template, key.Public(), key)
	if err != nil {
		return nil, err
	}
	return authorityOf(Trust{certificate}, Keyring{{signer: key}})
}

func authorityOf(trusted Trust, keys Keyring) (*Authority, error) {
	key, found := keys.Find(trusted[0])
	switch {
	case !found:
		return nil, errOtherKey
	case !trusted[0].IsCA:
		return nil, errors.New("it is not an authority: it cannot sign certificates")
	}
	trusted, _ = trusted.Split(trusted[0])
	return &Authority{trusted[0], key, &generations{trusted, keys}}, nil
}

// LoadAuthority reads an authority from PEM files, which are a [Trust] and a [Keyring].
func LoadAuthority(certFile, keyFile string) (*Authority, error) {
	return loadFiles(certFile, keyFile, authorityOf)
}

// Save writes the authority to PEM files, the keys first and with mode 0600.
func (a *Authority) Save(certFile, keyFile string) error {
	if err := a.all.keys.Save(keyFile); err != nil {
		return err
	}
	return a.all.trusted.Save(certFile)
}

// PEM returns the authority's certificates followed by its keys. It is a secret.
func (a *Authority) PEM() ([]byte, error) {
	keys, err := a.all.keys.PEM()
	return append(a.all.trusted.PEM(), keys...), err
}

// ParseAuthority reads what [Authority.PEM] returns.
func ParseAuthority(b []byte) (*Authority, error) {
	authority, err := parseFiles(b, b, authorityOf)
	if err != nil {
		return nil, fmt.Errorf("certs: read an authority: %w", err)
	}
	return authority, nil
}

// PinnedIssuer returns the CA with the given [Summary.Fingerprint] from the chain that a TLS peer
// presented, or nil unless that CA signed the peer's certificate. It does not check validity dates.
func PinnedIssuer(chain []*x509.Certificate, fingerprint string) *x509.Certificate {
	at := slices.IndexFunc(chain, func(c *x509.Certificate) bool { return Inspect(c).Fingerprint == fingerprint })
	if at < 1 || chain[0].CheckSignatureFrom(chain[at]) != nil {
		return nil
	}
	return chain[at]
}

// Pool verifies peers against the [Authority.Trusted] CAs.
func (a *Authority) Pool() *x509.CertPool { return a.all.trusted.Pool() }

// Check returns an error unless a trusted CA has issued a certificate that is valid now.
func (a *Authority) Check(c *x509.Certificate) error {
	_, err := c.Verify(x509.VerifyOptions{Roots: a.Pool(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}})
	return err
}

// NewKey returns a new ECDSA P-256 private key.
func NewKey() (crypto.Signer, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("certs: make a key: %w", err)
	}
	return key, nil
}

// newTemplate fills in what all certificates have. Times in certificates have
// whole seconds.
func newTemplate(now time.Time, lifetime time.Duration) (*x509.Certificate, error) {
	if lifetime < time.Second {
		return nil, fmt.Errorf("certs: a lifetime of %v is too short: use at least a second", lifetime)
	}
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127))
	if err != nil {
		return nil, fmt.Errorf("certs: make a serial number: %w", err)
	}
	return &x509.Certificate{
		SerialNumber:          serial.Add(serial, big.NewInt(1)),
		NotBefore:             now.Add(-backdate(lifetime)).Truncate(time.Second),
		NotAfter:              now.Add(lifetime).Truncate(time.Second),
		BasicConstraintsValid: true,
	}, nil
}

func create(template, parent *x509.Certificate, public crypto.PublicKey, signer crypto.Signer) (*x509.Certificate, error) {
	der, err := x509.CreateCertificate(rand.Reader, template, parent, public, signer)
	if err != nil {
		return nil, fmt.Errorf("certs: sign: %w", err)
	}
	return x509.ParseCertificate(der)
}
