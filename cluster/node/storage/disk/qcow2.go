package disk

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
)

// The format is specified in docs/interop/qcow2.rst of QEMU. It is written here because qemu-img
// cannot read a stream, and a raw file in between would need the space twice.
const (
	magic       = 'Q'<<24 | 'F'<<16 | 'I'<<8 | 0xfb
	clusterBits = 16
	clusterSize = 1 << clusterBits
	perTable    = clusterSize / 8 // entries in a cluster of an L1, L2 or refcount table
	perBlock    = clusterSize / 2 // refcounts in a refcount block
	unshared    = 1 << 63         // flag of a table entry: the cluster's refcount is 1
	dataFile    = 1 << 2          // incompatible feature: the data is in another file

	sectorSize = 512
	maxL1      = 32 << 20 // bytes; QEMU's limit
	maxSize    = maxL1 / 8 * perTable * clusterSize
)

type header struct {
	Magic, Version                      uint32
	BackingOffset                       uint64
	BackingSize, ClusterBits            uint32
	Size                                uint64
	Encryption, L1Entries               uint32
	L1Offset, RefcountOffset            uint64
	RefcountClusters, Snapshots         uint32
	SnapshotsOffset                     uint64
	Incompatible, Compatible, Autoclear uint64 // these and the rest exist since version 3
	RefcountOrder, Length               uint32
}

func readHeader(path string) (h header, err error) {
	file, err := os.Open(path)
	if err != nil {
		return header{}, err
	}
	defer file.Close()
	if err := binary.Read(file, binary.BigEndian, &h); err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
		return header{}, err
	}
	if h.Magic != magic || h.Size > maxSize || h.Encryption != 0 || h.Version >= 3 && h.Incompatible&dataFile != 0 {
		return header{}, fmt.Errorf("%w: %s is damaged, or not a plain qcow2 file", cluster.ErrInvalid, path)
	}
	return h, nil
}

// IsBlank reports whether a qcow2 file is readable, and has never been written to.
func IsBlank(path string) bool {
	h, err := readHeader(path)
	if err != nil {
		return false
	}
	file, err := os.Open(path)
	if err != nil {
		return false
	}
	defer file.Close()
	l1, err := io.ReadAll(io.NewSectionReader(file, int64(h.L1Offset), min(8*int64(h.L1Entries), maxL1)))
	return err == nil && len(bytes.Trim(l1, "\x00")) == 0
}

// Create replaces a file with an empty qcow2 disk, and returns it open for reading and writing.
func Create(path string, size int64) (*os.File, error) {
	w, err := newWriter(path, size)
	if err != nil {
		return nil, err
	}
	if err := w.finish(); err != nil {
		return nil, errors.Join(err, w.file.Close())
	}
	return w.file, nil
}

// Import replaces a file with a sparse qcow2 disk that has exactly size raw bytes of a stream. It
// reads the stream to its end, and leaves no file after an error.
func Import(ctx context.Context, r io.Reader, size int64, path string) error {
	w, err := newWriter(path, size)
	if err != nil {
		return err
	}
	err = w.fill(ctx, r)
	if err == nil {
		err = w.finish()
	}
	if err = errors.Join(err, w.file.Close()); err != nil {
		os.Remove(path)
	}
	return err
}

// writer appends clusters: the data, each L2 table after its data, and then the other tables. The
// header is written last.
type writer struct {
	file     *os.File
	size     int64
	clusters int64 // in the file, with the header's
	l1       []byte
	err      error // the first
}

func newWriter(path string, size int64) (*writer, error) {
	if size <= 0 || size > maxSize || size%sectorSize != 0 {
		return nil, fmt.Errorf("%w: %d bytes is not the size of a disk", cluster.ErrInvalid, size)
	}
	file, err := replace(path)
	return &writer{file: file, size: size, clusters: 1, l1: make([]byte, 8*divideUp(size, perTable*clusterSize))}, err
}

// add writes data to new clusters, and returns their offset.
func (w *writer) add(data []byte) uint64 {
	offset := w.clusters * clusterSize
	w.clusters += divideUp(int64(len(data)), clusterSize)
	if w.err == nil {
		_, w.err = w.file.WriteAt(data, offset)
	}
	return uint64(offset)
}

// readSize lets the writer of a pipe continue with a large block, and still fits a CPU's cache.
const readSize = 8 * clusterSize

func (w *writer) fill(ctx context.Context, r io.Reader) error {
	buffer, l2, zeros := make([]byte, readSize), make([]byte, clusterSize), make([]byte, clusterSize)
	for at := int64(0); at < w.size; {
		n, err := io.ReadFull(r, buffer[:min(readSize, w.size-at)])
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case w.err != nil:
			return w.err
		case err == io.EOF, err == io.ErrUnexpectedEOF:
			return fmt.Errorf("%w: the disk's data ends after %d of %d bytes", cluster.ErrInvalid, at+int64(n), w.size)
		case err != nil:
			return err
		}
		for data := range slices.Chunk(buffer[:n], clusterSize) {
			index := at / clusterSize
			at += int64(len(data))
			if !bytes.Equal(data, zeros[:len(data)]) {
				binary.BigEndian.PutUint64(l2[8*(index%perTable):], w.add(data)|unshared)
			}
			if last := (index+1)%perTable == 0 || at == w.size; last && !bytes.Equal(l2, zeros) {
				binary.BigEndian.PutUint64(w.l1[8*(index/perTable):], w.add(l2)|unshared)
				clear(l2)
			}
		}
	}
	n, err := io.ReadFull(r, buffer[:1])
	switch {
	case n > 0:
		return fmt.Errorf("%w: the disk's data has more than its %d bytes", cluster.ErrInvalid, w.size)
	case err == io.EOF:
		return nil
	}
	return err
}

func (w *writer) finish() error {
	h := header{Magic: magic, Version: 3, ClusterBits: clusterBits, Size: uint64(w.size), L1Entries: uint32(len(w.l1) / 8), RefcountOrder: 4}
	h.Length, h.L1Offset = uint32(binary.Size(h)), w.add(w.l1)
	// The refcount blocks also count themselves and their table.
	blocks := divideUp(w.clusters, perBlock)
	for blocks*perBlock < w.clusters+blocks+divideUp(blocks, perTable) {
		blocks++
	}
	h.RefcountClusters = uint32(divideUp(blocks, perTable))
	total := w.clusters + blocks + int64(h.RefcountClusters)
	var table []byte
	ones := bytes.Repeat([]byte{0, 1}, perBlock)
	for left := total; left > 0; left -= perBlock {
		table = binary.BigEndian.AppendUint64(table, w.add(ones[:2*min(left, perBlock)]))
	}
	h.RefcountOffset = w.add(table)
	if w.err != nil {
		return w.err
	}
	return errors.Join(w.file.Truncate(total*clusterSize), binary.Write(io.NewOffsetWriter(w.file, 0), binary.BigEndian, h))
}

func divideUp(n, by int64) int64 { return (n + by - 1) / by }
