package peer

import (
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"encoding/pem"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// A token's secret is its expiry followed by a MAC of the expiry. The MAC's key is derived from the
// CA's key, so every member can check every token without storing any.
const (
	expiryBytes = 8
	macBytes    = 16
)

const newToken = "create one on a member: `ciao edge token`"

func deriveTokenKey(authority *certs.Authority) ([]byte, error) {
	encoded, err := authority.PEM()
	if err != nil {
		return nil, err
	}
	_, rest := pem.Decode(encoded)
	key, _ := pem.Decode(rest)
	return hkdf.Key(sha256.New, key.Bytes, nil, "ciao edge token", sha256.Size)
}

// Token returns a token that admits machines at any member until it expires.
func (i *Identity) Token(expires time.Time) cluster.JoinToken {
	expiry := binary.BigEndian.AppendUint64(nil, uint64(expires.Unix()))
	return cluster.JoinToken{Authority: i.fingerprint, Secret: base64.RawURLEncoding.EncodeToString(append(expiry, i.mac(expiry)...))}
}

// Matches reports whether a token names this member's edge.
func (i *Identity) Matches(token cluster.JoinToken) bool { return token.Authority == i.fingerprint }

func (i *Identity) mac(expiry []byte) []byte {
	mac := hmac.New(sha256.New, i.tokenKey)
	mac.Write(expiry)
	return mac.Sum(nil)[:macBytes]
}

func (i *Identity) checkSecret(secret string) error {
	raw, err := base64.RawURLEncoding.DecodeString(secret)
	if err != nil || len(raw) != expiryBytes+macBytes || !hmac.Equal(raw[expiryBytes:], i.mac(raw[:expiryBytes])) {
		return edgeapi.Errorf(cluster.ErrPermission, "the token is not valid; copy all of it, or %s", newToken)
	}
	if expires, now := time.Unix(int64(binary.BigEndian.Uint64(raw)), 0), time.Now(); now.After(expires) {
		return edgeapi.Errorf(cluster.ErrPermission, "the token expired at %s UTC, and the member's clock shows %s; %s",
			expires.UTC().Format(time.DateTime), now.UTC().Format(time.DateTime), newToken)
	}
	return nil
}

// ParseToken reads a token. Its error does not repeat the text, which may be a secret.
func ParseToken(text string) (cluster.JoinToken, error) {
	token, err := cluster.ParseJoinToken(text)
	if err != nil {
		return token, edgeapi.Errorf(cluster.ErrInvalid, "the token is missing or incomplete; %s", newToken)
	}
	return token, nil
}
