package certs

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/rsa"
	"crypto/sha256"
	"fmt"
)

// DeriveKey returns a 256-bit key for one purpose, derived from the CA's private key by HKDF-SHA256
// (RFC 5869). It does not depend on the certificate, or on how the private key is encoded.
func (a *Authority) DeriveKey(purpose string) (key []byte, err error) {
	return a.key.DeriveKey(purpose)
}

// DeriveKey is [Authority.DeriveKey].
func (k Key) DeriveKey(purpose string) (key []byte, err error) {
	var material []byte
	switch private := k.signer.(type) {
	case *ecdsa.PrivateKey:
		material, err = private.Bytes()
	case ed25519.PrivateKey:
		material = private.Seed()
	case *rsa.PrivateKey:
		material = private.D.Bytes()
	default:
		err = fmt.Errorf("a %T is not supported", private)
	}
	if err != nil {
		return nil, fmt.Errorf("certs: derive a key from the CA's: %w", err)
	}
	return hkdf.Key(sha256.New, material, nil, purpose, 32)
}
