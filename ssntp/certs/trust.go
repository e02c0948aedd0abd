package certs

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync/atomic"
)

// Trust is the content of a CA file. Its first CA signs new certificates. It has several CAs of one
// cluster while one replaces another.
type Trust []*x509.Certificate

// LoadTrust reads a CA file. It returns at least one certificate.
func LoadTrust(file string) (Trust, error) {
	b, err := os.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("certs: read authorities: %w", err)
	}
	all, err := ParseCertificates(b)
	if err != nil {
		return nil, fmt.Errorf("%w (in %s)", err, file)
	}
	return all, nil
}

// FollowTrust returns a function that reads a CA file at every call. If the file has become
// unusable, it returns the previous content. It may be called concurrently.
func FollowTrust(file string) (func() Trust, error) {
	first, err := LoadTrust(file)
	var last atomic.Pointer[Trust]
	last.Store(&first)
	return func() Trust {
		now, err := LoadTrust(file)
		if err != nil {
			return *last.Load()
		}
		last.Store(&now)
		return now
	}, err
}

// Save replaces a CA file atomically, unless it has that content already.
func (t Trust) Save(file string) error {
	if had, _ := LoadTrust(file); slices.EqualFunc(had, t, (*x509.Certificate).Equal) {
		return nil
	}
	return writeFile(file, t.PEM(), 0o644)
}

// PEM returns the text of a CA file.
func (t Trust) PEM() (text []byte) {
	for _, ca := range t {
		text = append(text, encodePEM(pemCertificate, ca.Raw)...)
	}
	return text
}

// Pool verifies peers against all of the CAs.
func (t Trust) Pool() *x509.CertPool {
	pool := x509.NewCertPool()
	for _, ca := range t {
		pool.AddCert(ca)
	}
	return pool
}

// Has reports whether a CA is among them.
func (t Trust) Has(ca *x509.Certificate) bool { return slices.ContainsFunc(t, ca.Equal) }

// IssuerOf returns the CA that has signed a certificate, or nil. It does not check validity dates.
func (t Trust) IssuerOf(c *x509.Certificate) *x509.Certificate {
	for _, ca := range t {
		if c.CheckSignatureFrom(ca) == nil {
			return ca
		}
	}
	return nil
}

// Split separates the CAs of a certificate's cluster from any others that an operator has added.
func (t Trust) Split(c *x509.Certificate) (own, foreign Trust) {
	for _, ca := range t {
		if SameCluster(ca, c) {
			own = append(own, ca)
		} else {
			foreign = append(foreign, ca)
		}
	}
	return own, foreign
}

// IDs returns the [AuthorityID] of each CA, separated by commas.
func (t Trust) IDs() string {
	ids := make([]string, len(t))
	for i, ca := range t {
		ids[i] = AuthorityID(ca)
	}
	return strings.Join(ids, ",")
}

// AuthorityID identifies a CA, given its own certificate or one that names it as the issuer.
func AuthorityID(c *x509.Certificate) string {
	if c.IsCA {
		return hex.EncodeToString(c.SubjectKeyId)
	}
	return hex.EncodeToString(c.AuthorityKeyId)
}

// SameCluster reports whether the CAs of two certificates are the same, or replace the same first
// CA. It compares what the certificates claim, and so guards only against mistakes.
func SameCluster(a, b *x509.Certificate) bool { return lineageOf(a) == lineageOf(b) }

// lineagePrefix begins the organizational unit in which a CA names its cluster's first CA.
const lineagePrefix = "replaces "

func lineageOf(c *x509.Certificate) string {
	if c.IsCA {
		return lineage(c.Subject, AuthorityID(c))
	}
	return lineage(c.Issuer, AuthorityID(c))
}

func lineage(ca pkix.Name, id string) string {
	if units := ca.OrganizationalUnit; len(units) == 1 && strings.HasPrefix(units[0], lineagePrefix) {
		return units[0]
	}
	return lineagePrefix + id
}

// signed returns an error unless one of the CAs has signed a revocation list.
func (t Trust) signed(list *x509.RevocationList) (err error) {
	for _, ca := range t {
		if err = list.CheckSignatureFrom(ca); err == nil {
			return nil
		}
	}
	return fmt.Errorf("the authority %q: %w", t[0].Subject.CommonName, err)
}

// kept is signed for a list in a local file, which a former CA of the cluster may have signed.
func (t Trust) kept(list *x509.RevocationList) error {
	id := hex.EncodeToString(list.AuthorityKeyId)
	if id != AuthorityID(t[0]) && lineage(list.Issuer, id) == lineageOf(t[0]) {
		return nil
	}
	return t.signed(list)
}
