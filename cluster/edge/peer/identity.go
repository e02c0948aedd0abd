// Package peer is how the members of an edge trust and call each other: identities, tokens,
// joining, and HTTPS between members. Start reading at [Identity], then [Dialer] and [Server].
package peer

import (
	"crypto"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"errors"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/ssntp/certs"
)

// authorityLifetime outlasts any edge, even one that was created with the clock at 1970.
const authorityLifetime = 200 * 365 * 24 * time.Hour

// Identity is a member's key, together with the edge's CA and the CA's key. It is a secret.
//
// A member signs its own certificate whenever it loads its identity. Validity dates are not
// checked: they would protect nothing from a holder of the CA's key, and would lock out members
// with wrong clocks.
type Identity struct {
	authority   *certs.Authority
	fingerprint string // of the CA
	tokenKey    []byte
	key         crypto.Signer
	certificate tls.Certificate // followed by the CA, which a joining machine does not have yet
	id          string
}

// NewEdge creates a CA, and the identity of its first member.
func NewEdge() (*Identity, error) {
	authority, err := certs.NewAuthority("ciao edge", authorityLifetime)
	if err != nil {
		return nil, err
	}
	return newMember(authority)
}

func newMember(authority *certs.Authority) (*Identity, error) {
	key, err := certs.NewKey()
	if err != nil {
		return nil, err
	}
	return newIdentity(authority, key)
}

func newIdentity(authority *certs.Authority, key crypto.Signer) (*Identity, error) {
	request, err := certs.NewRequest(key)
	if err != nil {
		return nil, err
	}
	signed, err := authority.Sign(request, certs.Subject{User: "member", Tenants: []string{"edge"}, Names: []string{"member"}})
	if err != nil {
		return nil, err
	}
	leaf, err := certs.ParseCertificate(signed)
	if err != nil {
		return nil, err
	}
	tokenKey, err := deriveTokenKey(authority)
	if err != nil {
		return nil, err
	}
	return &Identity{
		authority:   authority,
		fingerprint: certs.Inspect(authority.Certificate).Fingerprint,
		tokenKey:    tokenKey,
		key:         key,
		certificate: tls.Certificate{Certificate: [][]byte{leaf.Raw, authority.Certificate.Raw}, PrivateKey: key, Leaf: leaf},
		id:          idOf(leaf),
	}, nil
}

// ID returns the member's id: the first 128 bits of the SHA-256 of its public key, in hexadecimal.
func (i *Identity) ID() string { return i.id }

func idOf(c *x509.Certificate) string {
	sum := sha256.Sum256(c.RawSubjectPublicKeyInfo)
	return hex.EncodeToString(sum[:16])
}

// ValidID reports whether text has the form of a member's id.
func ValidID(text string) bool {
	return len(text) == 32 && strings.Trim(text, "0123456789abcdef") == ""
}

// verify returns the id of the member that presented a chain.
func (i *Identity) verify(chain []*x509.Certificate) (string, error) {
	if len(chain) == 0 || chain[0].CheckSignatureFrom(i.authority.Certificate) != nil {
		return "", errors.New("it is not a member of this edge")
	}
	return idOf(chain[0]), nil
}

type storedIdentity struct {
	Authority string `json:"authority"` // certificate and key in PEM
	Key       []byte `json:"key"`       // PKCS #8
}

// MarshalJSON includes both private keys.
func (i *Identity) MarshalJSON() ([]byte, error) {
	authority, err := i.authority.PEM()
	if err != nil {
		return nil, err
	}
	key, err := x509.MarshalPKCS8PrivateKey(i.key)
	if err != nil {
		return nil, err
	}
	return json.Marshal(storedIdentity{string(authority), key})
}

// UnmarshalJSON reads what MarshalJSON writes.
func (i *Identity) UnmarshalJSON(text []byte) error {
	var stored storedIdentity
	if err := json.Unmarshal(text, &stored); err != nil {
		return err
	}
	authority, err := certs.ParseAuthority([]byte(stored.Authority))
	if err != nil {
		return err
	}
	parsed, err := x509.ParsePKCS8PrivateKey(stored.Key)
	if err != nil {
		return err
	}
	key, ok := parsed.(crypto.Signer)
	if !ok {
		return errors.New("the member's key cannot sign")
	}
	read, err := newIdentity(authority, key)
	if err == nil {
		*i = *read
	}
	return err
}
