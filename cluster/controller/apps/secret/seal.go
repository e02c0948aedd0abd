package secret

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"fmt"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// purpose names the key among those derived from the CA's. Stored secrets depend on it.
const purpose = "ciao secrets 1"

// A value is padded to a multiple of padTo bytes, so that a backup does not show how long a
// password is. The padding is padMark and then zeros (ISO/IEC 7816-4).
const (
	padTo   = 128
	padMark = 0x80
)

// A KeySource derives keys; *certs.Authority is one.
type KeySource interface {
	DeriveKey(purpose string) ([]byte, error)
}

// sealer encrypts with AES-256-GCM and a random nonce, which comes first in the result. Its first
// key encrypts. The others are those of former and future CAs, and only decrypt.
type sealer []cipher.AEAD

func newSealer(keys KeySource) (k sealer, err error) {
	sources := []KeySource{keys}
	if authority, is := keys.(*certs.Authority); is {
		for _, key := range authority.Keys() {
			if !key.Matches(authority.Certificate) {
				sources = append(sources, key)
			}
		}
	}
	for _, source := range sources {
		key, err := source.DeriveKey(purpose)
		if err != nil {
			return nil, err
		}
		block, err := aes.NewCipher(key)
		if err != nil {
			return nil, err
		}
		aead, err := cipher.NewGCMWithRandomNonce(block)
		if err != nil {
			return nil, err
		}
		k = append(k, aead)
	}
	return k, nil
}

// binding ties a value to its row, so that it cannot be copied into another tenant's.
func binding(s cluster.Secret) []byte { return fmt.Appendf(nil, "%s/%s/%d", s.Tenant, s.ID, s.Version) }

func (k sealer) encrypt(value, binding []byte) []byte {
	padded := slices.Concat(value, []byte{padMark}, make([]byte, padTo-1-len(value)%padTo))
	return k[0].Seal(nil, nil, padded, binding)
}

func (k sealer) decrypt(sealed, binding []byte) (value []byte, ok bool) {
	for _, aead := range k {
		if padded, err := aead.Open(nil, nil, sealed, binding); err == nil {
			return padded[:bytes.LastIndexByte(padded, padMark)], true
		}
	}
	return nil, false
}

// reseal encrypts a value of another key again, and reports whether it has.
func (k sealer) reseal(sealed *[]byte, binding []byte) bool {
	value, ok := k[1:].decrypt(*sealed, binding)
	if ok {
		*sealed = k.encrypt(value, binding)
	}
	return ok
}

func (k sealer) seal(s cluster.Secret, value []byte) []byte { return k.encrypt(value, binding(s)) }

func (k sealer) open(s cluster.Secret) ([]byte, error) {
	value, ok := k.decrypt(s.Sealed, binding(s))
	if !ok {
		return nil, fmt.Errorf("secret %s: %w: it was encrypted under another CA's key; restore a backup that was made with --keys, or set it again with `ciao update secret %[1]s`",
			s.Name, cluster.ErrConflict)
	}
	return value, nil
}
