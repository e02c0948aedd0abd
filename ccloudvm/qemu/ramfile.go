package qemu

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/ciaocloud/ciao/internal/arch"
)

// A saved state is a migration stream, which QEMU loads without checking that it has every page.
// So the main RAM can move to a file of its own, which any number of machines map (ADR 138). The
// format is that of QEMU's migration/savevm.c and migration/ram.c. It is the same in all versions
// for a given machine type, because guests migrate between them.
const (
	streamMagic = "QEVM\x00\x00\x00\x03"

	sectionStart, sectionPart, sectionEnd             = 0x01, 0x02, 0x03
	subsection, configuration, command, sectionFooter = 0x05, 0x07, 0x08, 0x7e

	// The flags in the low bits of a page's offset.
	pageZero, ramSizes, pageData, endOfPages, sameBlock, multifdFlush = 0x02, 0x04, 0x08, 0x10, 0x20, 0x200

	pageSize = 4096
)

// mainRAM is QEMU's name for the memory of a machine that has no memory backend.
func mainRAM(a arch.Arch) string {
	if a.PC {
		return "pc.ram"
	}
	return "mach-virt.ram"
}

// stream reads a migration stream, and copies it unless told otherwise. Its first error sticks.
type stream struct {
	in  *bufio.Reader
	out *bufio.Writer
	err error

	section []byte // the ID of the RAM's section
	block   string // the RAM block of the last page
	main    string // the name of the main RAM
	size    int64  // its size
}

func newStream(to io.Writer, from io.Reader) *stream {
	return &stream{in: bufio.NewReaderSize(from, 1<<20), out: bufio.NewWriterSize(to, 1<<20)}
}

func (s *stream) require(ok bool, what string) {
	if !ok && s.err == nil {
		s.err = fmt.Errorf("the saved state has an unknown format: unexpected %s", what)
	}
}

// take returns the next n bytes, which are valid until the next read.
func (s *stream) take(n int) []byte {
	b, err := s.in.Peek(n)
	if s.err != nil || err != nil {
		s.err = errors.Join(s.err, err)
		return make([]byte, min(n, pageSize))
	}
	s.in.Discard(n)
	return b
}

func (s *stream) pass(n int) []byte {
	b := s.take(n)
	s.out.Write(b) // Flush reports a failure
	return b
}

func (s *stream) passName() string { return string(s.pass(int(s.pass(1)[0]))) }

func (s *stream) next() byte {
	b, err := s.in.Peek(1)
	if err != nil || s.err != nil {
		return 0
	}
	return b[0]
}

// head copies everything up to the end of the RAM's first section, which lists the RAM blocks.
func (s *stream) head() {
	s.require(string(s.pass(len(streamMagic))) == streamMagic && s.pass(1)[0] == configuration, "header")
	s.pass(int(binary.BigEndian.Uint32(s.pass(4)))) // the machine type
	for s.next() == subsection {
		s.pass(1)
		s.require(s.passName() == "configuration/target-page-bits", "configuration")
		s.pass(4) // its version
		s.require(1<<binary.BigEndian.Uint32(s.pass(4)) == pageSize, "page size")
	}
	s.require(s.pass(1)[0] == sectionStart, "first section")
	s.section = bytes.Clone(s.pass(4))
	s.require(s.passName() == "ram" && binary.BigEndian.Uint64(s.pass(8)) == 4, "version") // instance 0
	total := int64(binary.BigEndian.Uint64(s.pass(8)))
	s.require(total%pageSize == ramSizes, "list of RAM blocks")
	for total -= ramSizes; total > 0 && s.err == nil; {
		name, size := s.passName(), int64(binary.BigEndian.Uint64(s.pass(8)))
		for _, a := range arch.All() {
			if name == mainRAM(a) {
				s.main, s.size = name, size
			}
		}
		total -= size
	}
	s.require(s.main != "", "memory backend")
	s.pages(nil)
}

// pages reads a section's pages and its footer. It passes those of the main RAM to keep, and copies
// the others.
func (s *stream) pages(keep func(offset int64, page []byte)) {
	for s.err == nil {
		word := binary.BigEndian.Uint64(s.take(8))
		offset, flags := int64(word&^(pageSize-1)), word&(pageSize-1)
		if flags == endOfPages || flags == multifdFlush {
			binary.Write(s.out, binary.BigEndian, word)
			if flags == endOfPages {
				s.require(s.pass(5)[0] == sectionFooter, "end of a section")
				return
			}
			continue
		}
		if flags&sameBlock == 0 {
			s.block = string(s.take(int(s.take(1)[0])))
		}
		var data []byte
		switch flags &^= sameBlock; flags {
		case pageData:
			data = s.take(pageSize)
		case pageZero:
			data = s.take(1)
			s.require(data[0] == 0, "fill byte")
		default:
			s.require(false, "kind of page")
		}
		if s.block != s.main {
			s.writePage(s.block, offset, flags, data)
		} else if s.require(keep != nil && offset >= 0 && offset < s.size, "page"); s.err == nil {
			keep(offset, data)
		}
	}
}

func (s *stream) writePage(block string, offset int64, flags uint64, data []byte) {
	binary.Write(s.out, binary.BigEndian, uint64(offset)|flags)
	s.out.WriteByte(byte(len(block)))
	s.out.WriteString(block)
	s.out.Write(data)
}

// finish copies the rest.
func (s *stream) finish() error {
	if s.err != nil {
		return s.err
	}
	_, err := io.Copy(s.out, s.in)
	return errors.Join(err, s.out.Flush())
}

// SplitRAM divides a state that [Monitor.Save] wrote. The empty file ram gets the main RAM, with
// holes for its zero pages, and devices gets the rest. A machine with [Machine.RAMFile] restores
// only devices. For any other, use [Monitor.RestoreSplit].
func SplitRAM(ctx context.Context, devices io.Writer, ram *os.File, state io.Reader) error {
	s := newStream(devices, state)
	if s.head(); s.err != nil {
		return s.err
	}
	written := make([]bool, (s.size+pageSize-1)/pageSize)
	out, end := bufio.NewWriterSize(ram, 1<<20), int64(0)
	keep := func(offset int64, page []byte) {
		if len(page) < pageSize {
			if !written[offset/pageSize] {
				return
			}
			page = make([]byte, pageSize)
		}
		if offset != end {
			s.err = errors.Join(out.Flush(), context.Cause(ctx))
			ram.Seek(offset, io.SeekStart) // cannot fail in a regular file
		}
		out.Write(page)
		written[offset/pageSize], end = true, offset+pageSize
	}
	for last := false; !last && s.err == nil; {
		switch kind := s.pass(1)[0]; kind {
		case command:
			s.pass(int(binary.BigEndian.Uint16(s.pass(4)[2:])))
		case sectionPart, sectionEnd:
			s.require(bytes.Equal(s.pass(4), s.section), "section")
			s.pages(keep)
			last = kind == sectionEnd
		default:
			s.require(false, "kind of section")
		}
	}
	return errors.Join(s.finish(), out.Flush(), ram.Truncate(s.size))
}

// joinRAM writes a state like the one that [SplitRAM] has divided.
func joinRAM(ctx context.Context, state io.Writer, devices io.Reader, ram *os.File) error {
	s := newStream(state, devices)
	if s.head(); s.err != nil {
		return s.err
	}
	s.out.WriteByte(sectionPart)
	s.out.Write(s.section)
	err := eachExtent(ctx, ram, func(e extent) error {
		first := e.Offset &^ (pageSize - 1)
		in, page := bufio.NewReaderSize(io.NewSectionReader(ram, first, s.size), int(min(e.Length, 1<<20))), make([]byte, pageSize)
		for offset := first; offset < e.Offset+e.Length; offset += pageSize {
			if _, err := io.ReadFull(in, page); err != nil {
				return err
			}
			s.writePage(s.main, offset, pageData, page)
		}
		return nil
	})
	binary.Write(s.out, binary.BigEndian, uint64(endOfPages))
	s.out.WriteByte(sectionFooter)
	s.out.Write(s.section)
	if err != nil {
		return err
	}
	return s.finish()
}

// RestoreSplit is [Monitor.Restore] for a state that [SplitRAM] has divided. It copies the RAM.
func (m *Monitor) RestoreSplit(ctx context.Context, devices, ram *os.File) error {
	return m.restoreFrom(ctx, func(to io.Writer) error { return joinRAM(ctx, to, devices, ram) })
}
