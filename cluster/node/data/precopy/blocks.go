package precopy

import (
	"bytes"
	"cmp"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// A large file is read in segments, and compared in blocks.
const (
	largeFile   = 256 << 10
	blockSize   = 16 << 10
	segmentSize = 1 << 20
	sumSize     = 16
	sumsSize    = segmentSize / blockSize * sumSize
)

func isLarge(info *unix.Stat_t) bool { return kind(info) == unix.S_IFREG && info.Size >= largeFile }

// sums has the checksums of a segment's blocks. That of a hole is zero.
type sums [sumsSize]byte

func (s *sums) of(block int64) []byte { return s[block*sumSize:][:sumSize] }

// extent is a range of a file.
type extent struct{ start, end int64 }

// blockSender sends the data of regular files. It sums the bytes that it sends, so the index
// describes the receiver's file even if the original changes meanwhile.
type blockSender struct {
	out   *encoder
	index *index
	// The checksum is GMAC, which is several times as fast as SHA-256. Its key and its results
	// never leave the node, so a tenant cannot construct a collision, and the nonce may repeat.
	mac   cipher.AEAD
	nonce [12]byte
	files uint64 // counts the calls of send

	offset int64    // of the current segment
	buffer []byte   // its bytes
	data   []extent // its parts that are not holes
}

func newBlockSender(out *encoder, index *index) (*blockSender, error) {
	key := make([]byte, 16)
	rand.Read(key)
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	mac, err := cipher.NewGCM(block)
	return &blockSender{out: out, index: index, mac: mac, buffer: make([]byte, segmentSize)}, err
}

// send sends the blocks of a file that differ from a table of sums, or all if table is zero. It
// does not read holes. A value in the table is the number of the last call that saw data in that
// segment, followed by its sums.
func (b *blockSender) send(p *pass, file *os.File, size int64, table address) error {
	b.files++
	next, err := nextExtent(file, 0, size)
	for err == nil && next.start < size {
		if next, err = b.read(file, next, size); err != nil {
			break
		}
		end := b.offset + min(segmentSize, size-b.offset)
		if table == 0 {
			b.sendRange(p, extent{b.offset, end}, false)
		} else {
			b.sendChanges(p, end, table)
		}
		err = cmp.Or(context.Cause(p.ctx), b.out.err, b.index.err)
	}
	if err != nil || table == 0 {
		return err
	}
	return b.index.each(table, func(key string, value address) error {
		if seen := binary.LittleEndian.Uint64(b.index.read(value, 8)); seen == 0 || seen == b.files {
			return nil
		}
		b.index.write(value, make([]byte, 8+sumsSize))
		if offset := int64(binary.LittleEndian.Uint64([]byte(key))); offset < size {
			b.out.numbers(opHole, offset, min(segmentSize, size-offset))
		}
		return b.out.err
	})
}

// nextExtent returns the first data at or after an offset. It starts at size if there is none.
func nextExtent(file *os.File, at, size int64) (extent, error) {
	if at >= size {
		return extent{size, size}, nil
	}
	start, end, err := nextData(file, at)
	if errors.Is(err, unix.ENXIO) || start >= size {
		return extent{size, size}, nil
	}
	return extent{start, min(max(end, start+1), size)}, err
}

// read loads the segment in which an extent starts, and returns the first extent after it.
func (b *blockSender) read(file *os.File, next extent, size int64) (_ extent, err error) {
	b.offset, b.data = next.start-next.start%segmentSize, b.data[:0]
	end, filled := b.offset+min(segmentSize, size-b.offset), int64(0)
	for next.start < end && err == nil {
		part := extent{next.start, min(next.end, end)}
		clear(b.buffer[filled : part.start-b.offset])
		n, failure := file.ReadAt(b.bytes(part), part.start)
		if failure != nil && failure != io.EOF { // EOF: it was truncated, which its ctime shows
			return next, failure
		}
		clear(b.bytes(part)[n:])
		b.data, filled = append(b.data, part), part.end-b.offset
		if next.start = part.end; next.start == next.end {
			next, err = nextExtent(file, next.end, size)
		}
	}
	clear(b.buffer[filled : end-b.offset])
	return next, err
}

func (b *blockSender) bytes(e extent) []byte { return b.buffer[e.start-b.offset : e.end-b.offset] }

// sendChanges sends the runs of changed blocks in the current segment, and updates their sums.
func (b *blockSender) sendChanges(p *pass, end int64, table address) {
	value := b.index.find(table, string(binary.LittleEndian.AppendUint64(nil, uint64(b.offset))), 8+sumsSize)
	before, now := sums(b.index.read(value+8, sumsSize)), sums{}
	blockAt := func(i int64) extent {
		start := b.offset + i*blockSize
		return extent{start, start + min(blockSize, end-start)}
	}
	summed := int64(0)
	for _, part := range b.data {
		for i := max(summed, (part.start-b.offset)/blockSize); i*blockSize < part.end-b.offset; i++ {
			b.mac.Seal(now.of(i)[:0], b.nonce[:], nil, b.bytes(blockAt(i)))
			summed = i + 1
		}
	}
	hadData, run := before != sums{}, extent{}
	for i := int64(0); i*blockSize < end-b.offset; i++ {
		if bytes.Equal(before.of(i), now.of(i)) {
			continue
		}
		if blockAt(i).start != run.end {
			b.sendRange(p, run, hadData)
			run.start = blockAt(i).start
		}
		run.end = blockAt(i).end
	}
	b.sendRange(p, run, hadData)
	b.index.write(value, binary.LittleEndian.AppendUint64(nil, b.files))
	if now != before {
		b.index.write(value+8, now[:])
	}
}

// sendRange sends the data in a range of the current segment. With punch it also sends the holes.
func (b *blockSender) sendRange(p *pass, r extent, punch bool) {
	hole := func(end int64) {
		if punch && r.start < end {
			b.out.numbers(opHole, r.start, end-r.start)
		}
	}
	for _, part := range b.data {
		if part = (extent{max(part.start, r.start), min(part.end, r.end)}); part.start < part.end {
			hole(part.start)
			b.out.numbers(opData, part.start)
			b.out.bytes(b.bytes(part))
			p.result.Copied += part.end - part.start
			p.options.Report(part.end - part.start)
			r.start = part.end
		}
	}
	hole(r.end)
}
