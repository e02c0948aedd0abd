package certs

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"encoding/hex"
	"testing"
)

// Stored secrets depend on the result. The expected key was computed from RFC 5869 in Python.
func TestDerivedKeyNeverChanges(t *testing.T) {
	private, err := ecdsa.ParseRawPrivateKey(elliptic.P256(), bytes.Repeat([]byte{1}, 32))
	if err != nil {
		t.Fatal(err)
	}
	const want = "328124524ef80c3d55619ba192cbedcd81bc4269de2f795cc0f467124f4e8daf"
	if key, err := (&Authority{key: Key{signer: private}}).DeriveKey("purpose"); err != nil || hex.EncodeToString(key) != want {
		t.Errorf("got %x, %v; want %s", key, err, want)
	}
}
