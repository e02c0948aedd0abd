package guestd

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

const (
	magic       = "\x00ccloudvm-guestd:"
	nonceSize   = 16
	headerSize  = 7
	trailer     = '\n'
	maxPayload  = 32 << 10
	window      = 512 << 10 // bytes that each direction of a call may have in flight
	maxPreamble = 64 << 20  // bytes of an earlier session, or of a login shell's startup files

	// VersionSize is the length of guestd's version.
	VersionSize = 16
)

// The kinds of frames.
const (
	kindOpen, kindInput, kindEndOfInput, kindSignal, kindClose = 'O', 'I', 'Z', 'K', 'X'
	kindOutput, kindErrors, kindReply, kindLingers, kindExit   = '1', '2', 'R', 'L', 'E'
	kindCredit, kindPing                                       = 'C', 'P'
)

var errProtocol = errors.New("guestd broke the protocol")

type frame struct {
	kind    byte
	call    uint32
	payload []byte
}

func withNumber(kind byte, n int) frame {
	return frame{kind: kind, payload: binary.BigEndian.AppendUint32(nil, uint32(n))}
}

// number is the payload of a signal, an exit or a credit.
func (f frame) number() int { return int(binary.BigEndian.Uint32(f.payload)) }

func (f frame) isData() bool {
	return f.kind == kindInput || f.kind == kindOutput || f.kind == kindErrors || f.kind == kindReply
}

func (f frame) encode() []byte {
	b := append(make([]byte, 0, headerSize+len(f.payload)+1), f.kind)
	b = binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint32(b, f.call), uint16(len(f.payload)))
	return append(append(b, f.payload...), trailer)
}

func readFrame(r io.Reader) (frame, error) {
	var header [headerSize]byte
	if _, err := io.ReadFull(r, header[:]); err != nil {
		return frame{}, err
	}
	f, size := frame{kind: header[0], call: binary.BigEndian.Uint32(header[1:])}, int(binary.BigEndian.Uint16(header[5:]))
	numeric := f.kind == kindSignal || f.kind == kindExit || f.kind == kindCredit
	if size > maxPayload || numeric && size != 4 || f.isData() && size == 0 {
		return f, fmt.Errorf("%w: a frame of kind %q has %d bytes", errProtocol, f.kind, size)
	}
	rest := make([]byte, size+1)
	if _, err := io.ReadFull(r, rest); err != nil {
		return f, err
	}
	if rest[size] != trailer {
		return f, fmt.Errorf("%w: a frame has no trailer", errProtocol)
	}
	f.payload = rest[:size]
	return f, nil
}

// skipTo discards everything up to and including mark, and returns the next size bytes. The first
// byte of mark must not occur again in it.
func skipTo(r *bufio.Reader, mark []byte, size int) ([]byte, error) {
	for skipped := 0; skipped < maxPreamble; {
		before, err := r.ReadSlice(mark[0])
		if skipped += len(before); errors.Is(err, bufio.ErrBufferFull) {
			continue
		} else if err != nil {
			return nil, err
		}
		next, err := r.Peek(len(mark) - 1 + size)
		if err != nil {
			return nil, err
		}
		if rest, found := bytes.CutPrefix(next, mark[1:]); found {
			rest = bytes.Clone(rest)
			_, err = r.Discard(len(next))
			return rest, err
		}
	}
	return nil, fmt.Errorf("%w: it sent no greeting", errProtocol)
}
