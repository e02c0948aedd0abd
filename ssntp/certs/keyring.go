package certs

import (
	"crypto"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
)

const pemCompromisedKey = "COMPROMISED " + pemKey

// Key is the private key of a present, former or future CA.
type Key struct {
	signer crypto.Signer
	// Compromised means that an operator has reported it as stolen.
	Compromised bool
}

// Matches reports whether this is the key of a certificate.
func (k Key) Matches(c *x509.Certificate) bool { return k.has(c.PublicKey) }

func (k Key) has(public crypto.PublicKey) bool {
	own, ok := k.signer.Public().(interface{ Equal(crypto.PublicKey) bool })
	return ok && own.Equal(public)
}

// Keyring is the content of a CA's key file: the keys of all CAs that a cluster has had, the oldest
// first. Former keys sign nothing, but older backups are encrypted with them.
type Keyring []Key

// LoadKeyring reads a key file.
func LoadKeyring(file string) (Keyring, error) {
	b, err := os.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("certs: read keys: %w", err)
	}
	return ParseKeyring(b)
}

// ParseKeyring reads all private keys in a PEM text. It returns at least one.
func ParseKeyring(b []byte) (ring Keyring, err error) {
	for block, rest := pem.Decode(b); block != nil; block, rest = pem.Decode(rest) {
		if !strings.HasSuffix(block.Type, pemKey) {
			continue
		}
		key, err := x509.ParsePKCS8PrivateKey(block.Bytes)
		if err != nil {
			key, err = x509.ParsePKCS1PrivateKey(block.Bytes)
		}
		if err != nil {
			key, err = x509.ParseECPrivateKey(block.Bytes)
		}
		signer, ok := key.(crypto.Signer)
		if err != nil || !ok {
			return nil, errors.New("a private key is damaged, or cannot sign")
		}
		ring = append(ring, Key{signer, block.Type == pemCompromisedKey})
	}
	if len(ring) == 0 {
		return nil, errors.New("there is no private key in PEM")
	}
	return ring, nil
}

// PEM returns the text of a key file. It is a secret.
func (r Keyring) PEM() (text []byte, err error) {
	for _, k := range r {
		der, err := x509.MarshalPKCS8PrivateKey(k.signer)
		if err != nil {
			return nil, fmt.Errorf("certs: encode a key: %w", err)
		}
		kind := pemKey
		if k.Compromised {
			kind = pemCompromisedKey
		}
		text = append(text, encodePEM(kind, der)...)
	}
	return text, nil
}

// Save replaces a key file atomically, with mode 0600.
func (r Keyring) Save(file string) error {
	text, err := r.PEM()
	if err != nil {
		return err
	}
	return writeFile(file, text, 0o600)
}

// Find returns the key of a certificate.
func (r Keyring) Find(c *x509.Certificate) (Key, bool) {
	if at := slices.IndexFunc(r, func(k Key) bool { return k.Matches(c) }); at >= 0 {
		return r[at], true
	}
	return Key{}, false
}

// ByID returns the key whose certificates have a [KeyID], given as text. An empty id means the
// first key.
func (r Keyring) ByID(id string) (Key, bool) {
	for _, k := range r {
		public, err := x509.MarshalPKIXPublicKey(k.signer.Public())
		if id == "" || err == nil && KeyID(&x509.Certificate{RawSubjectPublicKeyInfo: public}).String() == id {
			return k, true
		}
	}
	return Key{}, false
}

// With returns the keys of both rings. A key is compromised if either says so.
func (r Keyring) With(other Keyring) Keyring {
	r = slices.Clone(r)
	for _, added := range other {
		if at := slices.IndexFunc(r, func(k Key) bool { return k.has(added.signer.Public()) }); at >= 0 {
			r[at].Compromised = r[at].Compromised || added.Compromised
		} else {
			r = append(r, added)
		}
	}
	return r
}

// Signed reports whether any of the keys has signed a certificate, even a compromised one.
func (r Keyring) Signed(c *x509.Certificate) bool {
	return slices.ContainsFunc(r, func(k Key) bool {
		return (&x509.Certificate{PublicKey: k.signer.Public()}).CheckSignature(c.SignatureAlgorithm, c.RawTBSCertificate, c.Signature) == nil
	})
}

// Authority returns the CA of a certificate whose key is on the ring.
func (r Keyring) Authority(ca *x509.Certificate) (*Authority, error) {
	return authorityOf(Trust{ca}, r)
}
