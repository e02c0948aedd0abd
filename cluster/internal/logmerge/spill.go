package logmerge

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"io"
	"os"
	"slices"
)

// spill is an external merge sort of lines. It keeps sorted runs in a temporary file. The zero
// value is ready.
type spill struct {
	file *os.File
	runs []*io.SectionReader
	size int64
}

// spillHeader is the size of a line's order and length in the file.
const spillHeader = 8 + 4

// add stores a run of sorted lines.
func (s *spill) add(lines []mergedLine) (err error) {
	if s.file == nil {
		if s.file, err = os.CreateTemp("", "ciao-logs-"); err != nil {
			return err
		}
		_ = os.Remove(s.file.Name()) // Windows refuses until the file is closed
	}
	out, start := bufio.NewWriterSize(s.file, 64<<10), s.size
	for _, line := range lines {
		header := binary.BigEndian.AppendUint64(out.AvailableBuffer(), uint64(line.order))
		out.Write(binary.BigEndian.AppendUint32(header, uint32(len(line.text))))
		out.WriteString(line.text)
		s.size += spillHeader + int64(len(line.text))
	}
	s.runs = append(s.runs, io.NewSectionReader(s.file, start, s.size-start))
	return out.Flush()
}

// spilledRun is a run that is being read, with its current line.
type spilledRun struct {
	in     *bufio.Reader
	number int
	order  int64
	text   []byte
}

func (r *spilledRun) next() error {
	var header [spillHeader]byte
	if _, err := io.ReadFull(r.in, header[:]); err != nil {
		return err
	}
	size := int(binary.BigEndian.Uint32(header[8:]))
	r.order, r.text = int64(binary.BigEndian.Uint64(header[:])), slices.Grow(r.text[:0], size)[:size]
	_, err := io.ReadFull(r.in, r.text)
	return err
}

// merge emits all lines in order. Of equal ones, those that were added first come first.
func (s *spill) merge(emit func(text []byte) error) error {
	var queue []*spilledRun
	advance := func(r *spilledRun) error {
		if err := r.next(); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		at, _ := slices.BinarySearchFunc(queue, r, func(a, b *spilledRun) int {
			return cmp.Or(cmp.Compare(b.order, a.order), cmp.Compare(b.number, a.number))
		})
		queue = slices.Insert(queue, at, r) // the earliest is last
		return nil
	}
	for number, run := range s.runs {
		if err := advance(&spilledRun{in: bufio.NewReader(run), number: number}); err != nil {
			return err
		}
	}
	for len(queue) > 0 {
		first := queue[len(queue)-1]
		queue = queue[:len(queue)-1]
		if err := cmp.Or(emit(first.text), advance(first)); err != nil {
			return err
		}
	}
	return nil
}

func (s *spill) close() {
	if s.file != nil {
		s.file.Close()
		_ = os.Remove(s.file.Name())
	}
}
