package draft

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/base64"
	"encoding/gob"
	"fmt"

	"github.com/ciaocloud/ciao/cluster"
)

// Fields that let a multipart form be sent again after a log-in.
const (
	SealableField = "sealable" // marks a form whose action accepts SealedField
	SealedField   = "sealed"   // has the whole form
)

// A Sealer turns a form with its files and secrets into text that a page can hold, and that only
// this Sealer can read.
type Sealer struct{ aead cipher.AEAD }

// NewSealer returns a Sealer with a random key.
func NewSealer() Sealer {
	key := make([]byte, 32)
	rand.Read(key)
	block, _ := aes.NewCipher(key) // the size is valid
	aead, _ := cipher.NewGCMWithRandomNonce(block)
	return Sealer{aead}
}

// Seal returns the value of [SealedField].
func (s Sealer) Seal(f Form) string {
	var plain bytes.Buffer
	_ = gob.NewEncoder(&plain).Encode(f) // it holds only strings and bytes
	return base64.RawURLEncoding.EncodeToString(s.aead.Seal(nil, nil, plain.Bytes(), nil))
}

// Open reverses Seal.
func (s Sealer) Open(sealed string) (f Form, err error) {
	data, err := base64.RawURLEncoding.DecodeString(sealed)
	if err == nil {
		data, err = s.aead.Open(nil, nil, data, nil)
	}
	if err != nil || gob.NewDecoder(bytes.NewReader(data)).Decode(&f) != nil {
		return f, fmt.Errorf("%w: the web server that kept the form has restarted, or another one has taken over; go back, and copy your text into a new one",
			cluster.ErrInvalid)
	}
	return f, nil
}
