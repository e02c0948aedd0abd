// Package payload defines the bodies of SSNTP frames, one type per operand, in CBOR (RFC 8949).
// Peers of neighbouring versions understand each other, commands can be repeated and arrive late,
// and Decode never panics and bounds its memory. Start reading at [Start] in commands.go.
//
// Fields have small integer keys, so they can be renamed. Texts come from other machines: bound
// them before you show or store them.
package payload

import (
	"fmt"

	"github.com/fxamacker/cbor/v2"

	"github.com/ciaocloud/ciao/cluster"
)

// Encode returns the body as CBOR.
func Encode(body any) ([]byte, error) {
	data, err := cbor.Marshal(body)
	if err != nil {
		return nil, fmt.Errorf("encode %T: %w", body, err)
	}
	return data, nil
}

// Decode reads a body of type T; the error is of class cluster.ErrInvalid.
func Decode[T any](data []byte) (T, error) {
	var body T
	if err := decoder.Unmarshal(data, &body); err != nil {
		return body, fmt.Errorf("decode %T: %w: %w", body, cluster.ErrInvalid, err)
	}
	return body, nil
}

// Handle decodes a body and calls its handler.
func Handle[T any](data []byte, handle func(T)) error {
	body, err := Decode[T](data)
	if err != nil {
		return err
	}
	handle(body)
	return nil
}

// Bounds of what one frame may hold.
const (
	maxElements = 16_384
	maxNesting  = 16
)

var decoder = mustDecoder()

func mustDecoder() cbor.DecMode {
	mode, err := cbor.DecOptions{
		MaxArrayElements: maxElements,
		MaxMapPairs:      maxElements,
		MaxNestedLevels:  maxNesting,
		DupMapKey:        cbor.DupMapKeyEnforcedAPF,
	}.DecMode()
	if err != nil {
		panic(err) // the options are constant, and a test runs this
	}
	return mode
}
