package certs

import (
	"crypto/hpke"
	"fmt"
)

// Keys travel between machines under HPKE (RFC 9180), because whoever has a stolen CA's key could
// intercept a TLS connection.
const transferInfo = "ciao keyring 1"

// Recipient is a temporary key for receiving a [Keyring].
type Recipient struct{ key hpke.PrivateKey }

// NewRecipient returns a recipient, and its public key for [Keyring.Seal].
func NewRecipient() (_ Recipient, public []byte, err error) {
	key, err := hpke.MLKEM768X25519().GenerateKey()
	if err != nil {
		return Recipient{}, nil, err
	}
	return Recipient{key}, key.PublicKey().Bytes(), nil
}

// Seal encrypts the keys to the public key of a [Recipient].
func (r Keyring) Seal(recipient []byte) ([]byte, error) {
	public, err := hpke.MLKEM768X25519().NewPublicKey(recipient)
	if err != nil {
		return nil, fmt.Errorf("certs: read the recipient's key: %w", err)
	}
	text, err := r.PEM()
	if err != nil {
		return nil, err
	}
	return hpke.Seal(public, hpke.HKDFSHA256(), hpke.AES256GCM(), []byte(transferInfo), text)
}

// Open decrypts the result of [Keyring.Seal].
func (r Recipient) Open(sealed []byte) (Keyring, error) {
	text, err := hpke.Open(r.key, hpke.HKDFSHA256(), hpke.AES256GCM(), []byte(transferInfo), sealed)
	if err != nil {
		return nil, fmt.Errorf("certs: decrypt the CA's keys: %w", err)
	}
	return ParseKeyring(text)
}
