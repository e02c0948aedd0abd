package ssntp

import (
	"bytes"
	"io"
	"sync"
)

const (
	// idleBuffer is kept by every connection. It holds a heartbeat or the start of a frame.
	idleBuffer = 128
	// gathered is the largest payload that is completed in the buffer. Larger ones are read into
	// their own memory.
	gathered = 1 << 10
	// readBuffer holds a TLS record after the incomplete part of a frame.
	readBuffer = maxRecord + max(gathered, maxOptions)
	// flowing is the number of unread bytes from which payloads share one allocation. Below it, a
	// payload that is kept would pin too many others for too little gain.
	flowing = maxRecord / 2
)

// decoder reads frames. An idle connection keeps only a tiny buffer, and borrows a large one while
// it has unread bytes. Payloads are copied out of the buffer, and belong to the caller.
type decoder struct {
	src      io.Reader
	limit    int // of payloads
	filled   func()
	idle     [idleBuffer]byte
	borrowed *[readBuffer]byte
	buf      []byte // idle or borrowed
	r, w     int    // unread bytes are buf[r:w]
	shared   []byte // a copy of buf[sharedAt:] that payloads are cut from
	sharedAt int
	ahead    header // of the frame at r
	parsed   bool   // ahead is known
}

var readBuffers = sync.Pool{New: func() any { return new([readBuffer]byte) }}

// newDecoder reads from src and calls filled after every read.
func newDecoder(src io.Reader, payloadLimit int, filled func()) *decoder {
	d := &decoder{src: src, limit: payloadLimit, filled: filled}
	d.buf = d.idle[:]
	return d
}

// next reads one frame. It only reads from the source if ready is false.
func (d *decoder) next(f *Frame) (header, error) {
	if err := d.need(headerSize); err != nil {
		return header{}, err
	}
	if err := d.look(); err != nil {
		return d.ahead, err
	}
	h, err := d.ahead, error(nil)
	d.r += headerSize
	d.parsed = false
	*f = Frame{Operand: h.operand, Message: h.number}
	if h.options > 0 {
		if err := d.need(h.options); err != nil {
			return h, unexpected(err)
		}
		if err := f.parseOptions(h.flags, d.buf[d.r:d.r+h.options]); err != nil {
			return h, err
		}
		d.r += h.options
	} else if h.flags&(flagSource|flagDestination|flagTrace) != 0 {
		return h, f.parseOptions(h.flags, nil)
	}
	if h.payload > 0 {
		f.Payload, err = d.payload(h.payload)
	}
	if d.r == d.w {
		d.release()
	}
	return h, err
}

// look reads the header of the next frame in the buffer into ahead.
func (d *decoder) look() error {
	if d.parsed {
		return nil
	}
	err := d.ahead.parse(d.buf[d.r:d.w], d.limit)
	d.parsed = err == nil
	return err
}

// ready reports whether the buffer has a whole frame.
func (d *decoder) ready() bool {
	unread := d.w - d.r
	if unread < headerSize {
		return false
	}
	return d.look() != nil || unread >= headerSize+d.ahead.options+d.ahead.payload
}

// payload returns a copy of the next length bytes.
func (d *decoder) payload(length int) ([]byte, error) {
	if length <= gathered {
		if err := d.need(length); err != nil {
			return nil, unexpected(err)
		}
	}
	if length <= d.w-d.r {
		return d.cut(length), nil
	}
	p := make([]byte, length)
	n := copy(p, d.buf[d.r:d.w])
	d.r += n
	for n < length {
		more, err := d.src.Read(p[n:])
		n += more
		d.filled()
		if err != nil && n < length {
			return nil, unexpected(err)
		}
	}
	return p, nil
}

// cut returns a copy of the next length bytes, which are in the buffer. In a stream, it copies up
// to a TLS record at once.
func (d *decoder) cut(length int) []byte {
	from := d.r
	d.r += length
	if d.r > d.sharedAt+len(d.shared) {
		size := length
		if unread := d.w - from; unread >= flowing {
			size = max(length, min(unread, maxRecord))
		}
		d.shared, d.sharedAt = bytes.Clone(d.buf[from:from+size]), from
	}
	return d.shared[from-d.sharedAt:][:length:length]
}

// need waits until n bytes are in the buffer: a header, options, or at most gathered.
func (d *decoder) need(n int) error {
	if d.w-d.r >= n {
		return nil
	}
	return d.fill(n)
}

func (d *decoder) fill(n int) error {
	for d.w-d.r < n {
		d.makeRoom()
		more, err := d.src.Read(d.buf[d.w:])
		d.w += more
		d.filled()
		if err != nil && d.w-d.r < n {
			if d.w > d.r {
				return unexpected(err)
			}
			return err
		}
	}
	return nil
}

// makeRoom moves the unread bytes to the start of the borrowed buffer. An idle connection waits for
// its next frame without one.
func (d *decoder) makeRoom() {
	if d.w == 0 {
		return
	}
	unread := d.buf[d.r:d.w]
	if d.borrowed == nil {
		d.borrowed = readBuffers.Get().(*[readBuffer]byte)
	}
	d.buf = d.borrowed[:]
	d.r, d.w = 0, copy(d.buf, unread)
	d.shared, d.sharedAt = nil, 0
}

// release puts the read buffer back into the pool. The caller has consumed all of it.
func (d *decoder) release() {
	if d.borrowed != nil {
		readBuffers.Put(d.borrowed)
	}
	d.borrowed, d.buf, d.r, d.w = nil, d.idle[:], 0, 0
	d.shared, d.sharedAt = nil, 0
}

func unexpected(err error) error {
	if err == io.EOF {
		return io.ErrUnexpectedEOF
	}
	return err
}
