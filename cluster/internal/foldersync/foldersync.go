// Package foldersync is the protocol with which a client keeps the volume of a mounted folder
// current. The node records what was sent, reports that beside what the volume has, and makes a
// change only if the file is still as the client expects. The client decides what to send.
package foldersync

import (
	"archive/tar"
	"bytes"
	"crypto/sha1"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash"
	"io"
	"path"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/ciaocloud/ciao/cluster"
)

// Bounds of a volume's record, and of a message.
const (
	MaxFiles = 500_000
	MaxBytes = 96 << 20
)

// Bounds of the answer to Request.Fetch.
const (
	MaxFetched      = 32 << 20 // bytes of content
	MaxFetchedFiles = 2000
)

// Version is a hash of a file's base name, type and content. The zero value is an absent file.
type Version [8]byte

// Unread stands for content that is known only to differ from what was sent.
var Unread = Version{0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff}

// Exists reports whether the version is that of a file.
func (v Version) Exists() bool { return v != Version{} }

// Kind is the type of a file, as in package tar.
type Kind byte

// Kinds of files. The zero value is an absent file.
const (
	Regular   Kind = tar.TypeReg
	Directory Kind = tar.TypeDir
	Link      Kind = tar.TypeSymlink
	Special   Kind = tar.TypeFifo // also a socket or device
)

// Hash returns a writer for the content of a file, and a function that returns its version.
func Hash(name string, kind Kind, link string) (content io.Writer, version func() Version) {
	sum := sha256.New()
	fmt.Fprintf(sum, "%q %c %q\n", path.Base(name), kind, link)
	return sum, func() Version { return Version(sum.Sum(nil)) }
}

// NewBlob returns the hash by which git names content of a size.
func NewBlob(size int64) hash.Hash {
	sum := sha1.New()
	fmt.Fprintf(sum, "blob %d\x00", size)
	return sum
}

// Request is the input of a stream. The content of each regular file that it writes follows it, in
// order. Paths are clean, relative to the volume, and have slashes.
type Request struct {
	// List asks for all recorded files, and for some of the others beside them.
	List bool `cbor:"1,keyasint,omitempty"`
	// Examine asks for these files, with their Blob.
	Examine []string `cbor:"2,keyasint,omitempty"`
	Changes []Change `cbor:"3,keyasint,omitempty"`
	// Fetch asks for those of these files that have changed Within a time. Nodes before release 0.7
	// ignore it.
	Fetch  []string      `cbor:"4,keyasint,omitempty"`
	Within time.Duration `cbor:"5,keyasint,omitempty"`
	// Room is the most bytes of content to return, up to MaxFetched.
	Room int64 `cbor:"6,keyasint,omitempty"`
}

// Fetched is a regular file or a directory that has changed.
type Fetched struct {
	Path string `cbor:"1,keyasint"`
	Kind Kind   `cbor:"2,keyasint"`
	Mode uint32 `cbor:"3,keyasint,omitempty"` // permission bits
	// Whole is false if Content or Children would exceed a bound, or the file was being written.
	Whole    bool     `cbor:"4,keyasint,omitempty"`
	Content  []byte   `cbor:"5,keyasint,omitempty"`
	Children []string `cbor:"6,keyasint,omitempty"` // base names; that of a directory ends with a slash
}

// Sent is what a volume's record has about a file.
type Sent struct {
	Version Version `cbor:"1,keyasint,omitzero"`
	Size    int64   `cbor:"2,keyasint,omitempty"`
	Mode    uint32  `cbor:"3,keyasint,omitempty"` // permission bits
	Tracked bool    `cbor:"4,keyasint,omitempty"` // by git
}

// File is a path of a volume.
type File struct {
	Path string `cbor:"1,keyasint"`
	Sent Sent   `cbor:"2,keyasint,omitzero"`

	// These describe what the volume has now. Below a link or a file, it has nothing.
	Kind     Kind    `cbor:"3,keyasint,omitempty"`
	Has      Version `cbor:"4,keyasint,omitzero"`
	Blob     string  `cbor:"5,keyasint,omitempty"` // in hexadecimal; see NewBlob
	Modified int64   `cbor:"6,keyasint,omitempty"` // Unix time; set with Blob
	Empty    bool    `cbor:"7,keyasint,omitempty"` // a directory without a record has no entries
}

// Action is what a Change does.
type Action byte

// Actions. Each records the change's Sent, except that Remove forgets the file.
const (
	Record Action = iota + 1 // leaves the file alone
	Write
	Chmod
	Remove // keeps a directory that is not empty
)

// Change changes one file.
type Change struct {
	Path   string `cbor:"1,keyasint"`
	Action Action `cbor:"2,keyasint"`
	Sent   Sent   `cbor:"3,keyasint,omitzero"`
	// Expect is the version that Write and Remove may destroy.
	Expect Version `cbor:"4,keyasint,omitzero"`

	// for Write
	Kind Kind   `cbor:"5,keyasint,omitempty"`
	Link string `cbor:"6,keyasint,omitempty"`
	UID  int    `cbor:"7,keyasint,omitempty"`
	GID  int    `cbor:"8,keyasint,omitempty"`
}

// Response is the output of a stream.
type Response struct {
	Origin Origin `cbor:"1,keyasint,omitempty"`
	// Provisional means that no instance has run with the volume, so it may be created again.
	Provisional bool      `cbor:"2,keyasint,omitempty"`
	Files       []File    `cbor:"3,keyasint,omitempty"`
	Refused     []Refusal `cbor:"4,keyasint,omitempty"`
	Fetched     []Fetched `cbor:"5,keyasint,omitempty"`
}

// Origin says how a volume's record began.
type Origin byte

// Origins of a record.
const (
	NoRecord Origin = iota // the volume is from an older release, was empty, or was moved or restored
	Rebuilt                // clients have added to a volume without one
	Filled                 // it has all files that the volume began with
)

// Refusal is a change that was not made.
type Refusal struct {
	Path string `cbor:"1,keyasint"`
	// Problem is empty if the file has changed on either side since it was compared.
	Problem string `cbor:"2,keyasint,omitempty"`
}

// decoding accepts any bytes in strings, because file names need not be UTF-8.
var decoding, _ = cbor.DecOptions{UTF8: cbor.UTF8DecodeInvalid, MaxArrayElements: 2 * MaxFiles}.DecMode()

var errTooLarge = fmt.Errorf("%w: the list of its files has more than %d MiB; mount a smaller folder", cluster.ErrTooLarge, MaxBytes>>20)

// Encode returns a message or a record: its size in four bytes, big-endian, and then CBOR.
func Encode(value any) ([]byte, error) {
	data := bytes.NewBuffer(make([]byte, 4))
	if err := cbor.MarshalToBuffer(value, data); err != nil {
		return nil, err
	}
	if data.Len() > MaxBytes {
		return nil, errTooLarge
	}
	binary.BigEndian.PutUint32(data.Bytes(), uint32(data.Len()-4))
	return data.Bytes(), nil
}

// Decode reads what Encode has returned, and nothing after it.
func Decode(r io.Reader, value any) error {
	var size uint32
	if err := binary.Read(r, binary.BigEndian, &size); err != nil {
		return err
	}
	if size > MaxBytes {
		return errTooLarge
	}
	data, err := io.ReadAll(io.LimitReader(r, int64(size)))
	if err != nil {
		return err
	}
	return decoding.Unmarshal(data, value)
}
