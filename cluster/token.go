package cluster

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// Token lets machines join the cluster until it expires. What they need for that is a [JoinToken],
// which nobody can make from this.
type Token struct {
	ID      string    `json:"id"`   // that of the JoinToken
	Hash    []byte    `json:"hash"` // SHA-256 of the secret
	Created time.Time `json:"created"`
	Expires time.Time `json:"expires"`
}

// JoinToken is what a new machine is given: by the authority it knows the cluster, and by the
// secret the cluster knows it.
type JoinToken struct {
	Authority string // SHA-256 of the certificate of the cluster's authority, hexadecimal
	Secret    string
}

var joinToken = lazyregexp.New(`^ciao1\.([0-9a-f]{64})\.([0-9A-Za-z_-]{16,128})$`)

// ParseJoinToken reads what String writes. Its errors never repeat the text, because it may be a
// secret.
func ParseJoinToken(text string) (JoinToken, error) {
	found := joinToken.FindStringSubmatch(strings.TrimSpace(text))
	if found == nil {
		return JoinToken{}, fmt.Errorf("%w: that is not a whole token, such as ciao1.9f3c….K7QX…; create one with `ciao create token`", ErrInvalid)
	}
	return JoinToken{Authority: found[1], Secret: found[2]}, nil
}

// String is the text that people copy to the new machine. It has the secret.
func (t JoinToken) String() string { return "ciao1." + t.Authority + "." + t.Secret }

// ID names the token without telling its secret. It follows from the secret, so that who has the
// text of a token can say which one is to be deleted.
func (t JoinToken) ID() string {
	return uuid.NewHash(sha256.New(), uuid.Nil, []byte(t.Secret), 8).String()
}

// Hash is what the cluster keeps of the secret.
func (t JoinToken) Hash() []byte {
	sum := sha256.Sum256([]byte(t.Secret))
	return sum[:]
}
