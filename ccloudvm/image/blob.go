package image

import (
	"context"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/hex"
	"fmt"
	"hash"
	"io"
	"os"
	"strings"
)

// digest is a parsed "ALGORITHM:HEX".
type digest struct {
	algorithm, hex string
}

func parseDigest(s string) (digest, error) {
	algorithm, sum, _ := strings.Cut(strings.ToLower(s), ":")
	length := map[string]int{"sha256": 64, "sha512": 128}[algorithm]
	if _, err := hex.DecodeString(sum); err != nil || length == 0 || len(sum) != length {
		return digest{}, fmt.Errorf(`digest %q: want "sha256:" and 64, or "sha512:" and 128 hexadecimal digits`, s)
	}
	return digest{algorithm, sum}, nil
}

// digestOf names the algorithm of a bare sum by its length.
func digestOf(sum string) (string, error) {
	algorithm := "sha256"
	if len(sum) == 128 {
		algorithm = "sha512"
	}
	d, err := parseDigest(algorithm + ":" + sum)
	return d.String(), err
}

func (d digest) String() string { return d.algorithm + ":" + d.hex }

func (d digest) hash() hash.Hash {
	if d.algorithm == "sha512" {
		return sha512.New()
	}
	return sha256.New()
}

func (s *Store) blob(d digest) string { return s.path("blobs", d.algorithm+"-"+d.hex) }

// have returns the downloaded image with this digest, if the store has it.
func (s *Store) have(text string) (Image, bool) {
	d, err := parseDigest(text)
	if err != nil {
		return Image{}, false
	}
	path := s.blob(d)
	if _, err := os.Stat(path); err != nil {
		return Image{}, false
	}
	format, err := sniff(path)
	if err != nil {
		return Image{}, false
	}
	return Image{Digest: d.String(), Disk: path, Format: format, Origin: Downloaded}, true
}

// usable is have for a source. It ignores a disk that an earlier release stored unconverted.
func (s *Store) usable(src Source, digest string) (Image, bool) {
	img, ok := s.have(digest)
	if ok && !src.Opaque {
		format, _, err := identify(img.Disk)
		ok = err == nil && format.native()
	}
	return img, ok
}

// adopt verifies a complete download, converts it if necessary, and stores it under the digest of
// what was downloaded. It deletes a bad download, so that the next attempt starts over.
func (s *Store) adopt(ctx context.Context, partial, want string, opaque bool, report Report) (string, error) {
	d := digest{algorithm: "sha256"}
	if want != "" {
		var err error
		if d, err = parseDigest(want); err != nil {
			return "", err
		}
	}
	f, err := os.Open(partial)
	if err != nil {
		return "", err
	}
	defer f.Close()
	h := d.hash()
	if _, err := io.Copy(h, readerContext{ctx, f}); err != nil {
		return "", err
	}
	got := hex.EncodeToString(h.Sum(nil))
	if d.hex != "" && got != d.hex {
		os.Remove(partial)
		return "", fmt.Errorf("%w: expected %s, received %s (a proxy changed the file, or it was just replaced: try again)",
			ErrDigest, d.hex, got)
	}
	d.hex = got
	os.Remove(partial + ".tag") // a converted file must never be resumed
	if !opaque {
		if err := convert(ctx, partial, report); err != nil {
			os.Remove(partial)
			return "", err
		}
	}
	if err := os.Chmod(partial, 0o444); err != nil {
		return "", err
	}
	return d.String(), os.Rename(partial, s.blob(d))
}

// sector is the unit of a raw image's size.
const sector = 512

// sniff tells qcow2 from raw by the magic number at the beginning.
func sniff(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	magic := make([]byte, 4)
	if _, err := io.ReadFull(f, magic); err != nil {
		return "", fmt.Errorf("%w: it is too short", ErrNoImage)
	}
	if string(magic) == "QFI\xfb" {
		return "qcow2", nil
	}
	return "raw", nil
}
