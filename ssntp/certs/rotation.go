package certs

import (
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"io/fs"
	"slices"
)

// generations are the CAs in an authority's files.
type generations struct {
	trusted Trust
	keys    Keyring
}

// Trusted returns the CAs of its cluster that its machine accepts, the signing one first.
func (a *Authority) Trusted() Trust { return slices.Clone(a.all.trusted) }

// Keys returns the keys of all CAs that its cluster has had.
func (a *Authority) Keys() Keyring { return slices.Clone(a.all.keys) }

// Active returns the trusted CAs whose keys it has, the oldest first. That one signs the API's
// certificate, because clients may not know the others yet.
func (a *Authority) Active() (active []*Authority) {
	for _, key := range a.all.keys {
		if at := slices.IndexFunc(a.all.trusted, key.Matches); at >= 0 {
			active = append(active, &Authority{a.all.trusted[at], key, a.all})
		}
	}
	return active
}

// Compromised reports whether its own key was reported as stolen.
func (a *Authority) Compromised() bool { return a.key.Compromised }

// TrustsCompromised reports whether any trusted CA is compromised.
func (a *Authority) TrustsCompromised() bool {
	return slices.ContainsFunc(a.Active(), (*Authority).Compromised)
}

// Successor makes a CA that can replace this one. If compromised is set, its [Authority.Keys] mark
// all earlier keys so.
func (a *Authority) Successor(compromised bool) (*Authority, error) {
	// The name is new, because Reissue repeats serial numbers.
	name := pkix.Name{CommonName: a.Certificate.Subject.CommonName, OrganizationalUnit: []string{lineageOf(a.Certificate)}, SerialNumber: rand.Text()}
	next, err := newAuthority(name, AuthorityLifetime)
	if err != nil {
		return nil, err
	}
	keys := a.Keys()
	for i := range keys {
		keys[i].Compromised = keys[i].Compromised || compromised
	}
	next.all = &generations{append(next.all.trusted, a.all.trusted...), append(keys, next.key)}
	return next, nil
}

// Reissue signs a certificate of an earlier CA again. It keeps the holder, key, expiry and serial
// number, so a revocation applies to both. The caller must have verified it.
func (a *Authority) Reissue(c *x509.Certificate) (*x509.Certificate, error) {
	template := &x509.Certificate{SerialNumber: c.SerialNumber, NotBefore: c.NotBefore, NotAfter: c.NotAfter, BasicConstraintsValid: true}
	subject := SubjectOf(c)
	if err := subject.validate(); err != nil {
		return nil, err
	}
	subject.fill(template)
	return create(template, a.Certificate, c.PublicKey, a.key.signer)
}

// AdoptRevocations signs the list in a file again, if an earlier CA has signed it.
func (a *Authority) AdoptRevocations(file string) error {
	lists, err := loadRevocations(file, a.all.trusted)
	switch {
	case errors.Is(err, fs.ErrNotExist), err == nil && lists[0].CheckSignatureFrom(a.Certificate) == nil:
		return nil
	case err != nil:
		return err
	}
	return a.Revoke(file)
}

// Replace is [Pair.Save] for files that are in use. The key file has both keys while the
// certificate changes, so [Load] succeeds at every moment, and after a crash.
func (p *Pair) Replace(certFile, keyFile string) error {
	keys := Keyring{{signer: p.Key}}
	if !keys[0].Matches(p.Certificate) {
		return fmt.Errorf("certs: the new certificate for %s is for another key", certFile)
	}
	if old, err := Load(certFile, keyFile); err == nil {
		keys = keys.With(Keyring{{signer: old.Key}})
	}
	if err := keys.Save(keyFile); err != nil {
		return err
	}
	if err := SaveCertificate(certFile, p.Certificate); err != nil || len(keys) == 1 {
		return err
	}
	return SaveKey(keyFile, p.Key)
}

// Obtain makes a key, and has sign turn its signing request into a certificate.
func Obtain(sign func(request []byte) ([]byte, error)) (*Pair, error) {
	key, err := NewKey()
	if err != nil {
		return nil, err
	}
	request, err := NewRequest(key)
	if err != nil {
		return nil, err
	}
	signed, err := sign(request)
	if err != nil {
		return nil, err
	}
	certificate, err := ParseCertificate(signed)
	return &Pair{certificate, key}, err
}
