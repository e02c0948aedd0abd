package imagearchive

import (
	"archive/tar"
	"bufio"
	"bytes"
	"compress/bzip2"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
)

const (
	// fileCost is what a file counts beside its content, because empty files fill a disk, too.
	fileCost = 4096
	// maxWindow bounds the memory for a zstd layer. It is the default limit of zstd(1).
	maxWindow = 128 << 20
)

// Check checks that the image is within the limits and that its layers are intact. It returns
// how many bytes the layers unpack to, and gives up as soon as they exceed limit.
func (i *Image) Check(ctx context.Context, limit int64) (unpacked int64, err error) {
	if len(i.layers) > MaxLayers {
		return 0, invalid("the image has %d layers, and the limit is %d; flatten it with `docker export $(docker create IMAGE) -o image.tar`", len(i.layers), MaxLayers)
	}
	if err := CheckSettings(i.settings); err != nil {
		return 0, err
	}
	total := &tally{limit: limit}
	for _, l := range i.layers {
		if _, err := l.verify(ctx, total); err != nil {
			return 0, err
		}
	}
	return total.size(), nil
}

// WriteDocker writes the image as docker save would, for docker load. The result has the given name
// and no other, so it cannot replace another image. Its layers are verified: the engine does not
// read a layer whose digest it knows, so a false digest would get it another tenant's layer.
func (i *Image) WriteDocker(ctx context.Context, w io.Writer, reference string) error {
	out := tar.NewWriter(w)
	add := func(name string, size int64, content io.Reader) error {
		if err := out.WriteHeader(&tar.Header{Name: name, Mode: 0o644, Size: size}); err != nil {
			return err
		}
		_, err := io.Copy(out, content)
		return err
	}
	saved := savedImage{Config: "config.json", RepoTags: []string{reference}}
	for n, l := range i.layers {
		size, err := l.verify(ctx, &tally{limit: math.MaxInt64})
		if err != nil {
			return err
		}
		content, err := l.open() // uncompressed, because older engines do not know zstd
		if err != nil {
			return err
		}
		saved.Layers = append(saved.Layers, fmt.Sprintf("layer%d.tar", n))
		if err := errors.Join(add(saved.Layers[n], size, content), content.Close()); err != nil {
			return err
		}
	}
	manifest, err := json.Marshal([]savedImage{saved})
	if err == nil {
		err = add(saved.Config, int64(len(i.config)), bytes.NewReader(i.config))
	}
	if err == nil {
		err = add(dockerManifest, int64(len(manifest)), bytes.NewReader(manifest))
	}
	if err != nil {
		return err
	}
	return out.Close()
}

// verify reads a layer, counts it, and compares its digest. It returns the uncompressed size.
func (l layer) verify(ctx context.Context, total *tally) (size int64, err error) {
	content, err := l.open()
	if err != nil {
		return 0, err
	}
	defer content.Close()
	before, sum := total.stream, sha256.New()
	stream := bufio.NewReaderSize(io.TeeReader(&metered{ctx, content, total}, sum), 64<<10)
	if head, _ := stream.Peek(magicBytes); Decompressor(head) != "" { // the engine would decompress it
		return 0, invalid("a layer is compressed twice, or with neither gzip, zstd nor bzip2; make the archive again with `%s`", copyCommand)
	}
	err = walk(ctx, stream, func(header *tar.Header, _ io.Reader) error { return total.add(header) })
	if err == nil {
		if _, err = io.Copy(io.Discard, stream); err != nil { // the digest includes the padding
			err = damaged(err)
		}
	}
	switch {
	case ctx.Err() != nil:
		return 0, context.Cause(ctx)
	case total.err() != nil:
		return 0, total.err()
	case err != nil:
		return 0, err
	case fmt.Sprintf("sha256:%x", sum.Sum(nil)) != l.diffID:
		return 0, invalid("a layer does not have the digest %.80s that the image's configuration states; make the archive again", l.diffID)
	}
	return total.stream - before, nil
}

// open decompresses a layer. It goes by the first bytes, as the engine does.
func (l layer) open() (io.ReadCloser, error) {
	content := bufio.NewReaderSize(io.NewSectionReader(l.content, 0, l.content.Size()), 64<<10)
	head, _ := content.Peek(magicBytes) // a short layer fails later
	switch Decompressor(head) {
	case "gunzip":
		plain, err := gzip.NewReader(content)
		if err != nil {
			return nil, damaged(err)
		}
		return plain, nil
	case "unzstd":
		plain, err := zstd.NewReader(content, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxWindow))
		if err != nil {
			return nil, err
		}
		return plain.IOReadCloser(), nil
	case "bunzip2":
		return io.NopCloser(bzip2.NewReader(content)), nil
	}
	return io.NopCloser(content), nil
}

// magicBytes is how much of a file Decompressor needs.
const magicBytes = 8

var decompressors = []struct{ magic, command string }{
	{"\x1f\x8b", "gunzip"},
	{"\xfd7zXZ\x00", "unxz"},
	{"\x28\xb5\x2f\xfd", "unzstd"},
	{"BZh", "bunzip2"},
	{"PK\x03\x04", "unzip"},
	{"7z\xbc\xaf\x27\x1c", "7z x"},
	{"\x04\x22\x4d\x18", "unlz4"},
	{"LZIP", "lzip -d"},
	{"\x89LZO", "lzop -d"},
	{"\x5d\x00\x00", "unlzma"},
	{"\x1f\x9d", "uncompress"},
}

// Decompressor names the command that decompresses a file with these first bytes; empty if it is
// not compressed.
func Decompressor(head []byte) string {
	for _, d := range decompressors {
		if bytes.HasPrefix(head, []byte(d.magic)) {
			return d.command
		}
	}
	if len(head) >= 4 && head[0]&0xf0 == 0x50 && string(head[1:4]) == "\x2a\x4d\x18" {
		return "unzstd" // a skippable frame, with which pzstd begins (RFC 8878, 3.1.2)
	}
	return ""
}

// tally measures what archives unpack to, in two ways: sparse files are larger than their part of
// the stream, and padding is part of no file.
type tally struct {
	limit  int64
	files  int64
	stream int64
}

func (t *tally) size() int64 { return max(t.files, t.stream) }

// add counts a member, and refuses one that would be unpacked outside the root.
func (t *tally) add(header *tar.Header) error {
	if slices.Contains(strings.Split(header.Name, "/"), "..") {
		return invalid("the archive has the member %.100q, which leads out of it; make it with `tar -C DIRECTORY -cf image.tar .`", header.Name)
	}
	t.files += min(max(header.Size, 0), math.MaxInt64-t.files)
	t.files += min(fileCost, math.MaxInt64-t.files)
	return t.err()
}

func (t *tally) err() error {
	if t.size() > t.limit {
		return invalid("the archive unpacks to more than %d MiB, which is this cluster's limit (controller.max_image_mib)", t.limit>>20)
	}
	return nil
}

// metered counts a stream, and ends it at the limit or with a context.
type metered struct {
	ctx   context.Context //nolint:containedctx // io.Reader has no place for it
	r     io.Reader
	total *tally
}

func (m *metered) Read(data []byte) (int, error) {
	if err := errors.Join(m.ctx.Err(), m.total.err()); err != nil {
		return 0, err
	}
	n, err := m.r.Read(data)
	m.total.stream += int64(n)
	return n, err
}
