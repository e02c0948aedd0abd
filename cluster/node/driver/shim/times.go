package shim

import (
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/internal/statefile"
)

// Output has no times in it. So each output file has a file of marks, named after its inode, which
// a rotation does not change. A watch adds a mark each second in which the output grew, and a
// reader adds one before it reads.

// mark says that an output file had a size, and when it was last written to then.
type mark struct{ Size, Time int64 }

const (
	markEvery = time.Second
	markBytes = 16
	maxMarks  = 32 << 10 // of one output file
)

// marking serializes the changes of all files of marks.
var marking sync.Mutex

// marksFile is the path of the marks of an open output file. File systems reuse inode numbers at
// once, so the name includes the time of birth.
func (s Shim) marksFile(output *os.File) string {
	var x unix.Statx_t
	_ = unix.Statx(int(output.Fd()), "", unix.AT_EMPTY_PATH, unix.STATX_INO|unix.STATX_BTIME, &x)
	return s.File(fmt.Sprintf("times-%d-%d.%d", x.Ino, x.Btime.Sec, x.Btime.Nsec))
}

// mark marks the present size of an output file, and returns its marks from a size on, or more. The
// new mark is among them even if a full disk keeps it from being stored.
func (s Shim) mark(output *os.File, from int64) ([]mark, error) {
	marking.Lock()
	defer marking.Unlock()
	info, err := output.Stat()
	if err != nil {
		return nil, err
	}
	name := s.marksFile(output)
	marks, count := readMarks(name, from)
	var last mark
	if len(marks) > 0 {
		last = marks[len(marks)-1]
	}
	if last.Size > info.Size() { // of an earlier file, on a file system without times of birth
		_ = os.Remove(name)
		marks, count, last = nil, 0, mark{}
	}
	if last.Size == info.Size() {
		return marks, nil
	}
	next := mark{info.Size(), info.ModTime().UnixNano()}
	if next.Time > last.Time-int64(time.Second) { // unless the clock was set back
		next.Time = max(next.Time, last.Time+next.Size-last.Size) // each byte has its own nanosecond
	}
	s.store(name, count, next)
	return append(marks, next), nil
}

// readMarks returns the stored marks from a size on, or more, and the number of all.
func readMarks(name string, from int64) (marks []mark, count int64) {
	file, err := os.Open(name)
	if err != nil {
		return nil, 0
	}
	defer file.Close()
	size, _ := file.Seek(0, io.SeekEnd)
	count = size / markBytes
	for n := min(count, 16); ; n = count {
		marks = make([]mark, n)
		if binary.Read(io.NewSectionReader(file, (count-n)*markBytes, size), binary.BigEndian, marks) != nil {
			return nil, 0
		}
		if n == count || marks[0].Size <= from {
			return marks, count
		}
	}
}

// store adds a mark behind count others. Errors only make times less exact.
func (s Shim) store(name string, count int64, next mark) {
	if count >= maxMarks {
		all, _ := readMarks(name, -1)
		data, _ := binary.Append(nil, binary.BigEndian, thin(append(all, next)))
		_ = statefile.Write(name, data, false)
		return
	}
	if count == 0 {
		s.removeOldMarks()
	}
	if file, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE, 0o600); err == nil {
		_ = binary.Write(io.NewOffsetWriter(file, count*markBytes), binary.BigEndian, next)
		file.Close()
	}
}

// thin keeps the newest quarter of maxMarks, and at most half of maxMarks of the older ones, spread
// evenly over time. Output then has the time of the next mark that is kept.
func thin(marks []mark) (kept []mark) {
	const quarter = maxMarks / 4
	older := max(0, len(marks)-quarter)
	distance := func(a, b mark) int64 { return max(a.Time-b.Time, b.Time-a.Time) }
	var span int64
	for i := range older {
		span += distance(marks[i], marks[i+1])
	}
	for i := range older {
		if i == 0 || distance(kept[len(kept)-1], marks[i+1]) > span/quarter {
			kept = append(kept, marks[i])
		}
	}
	return append(kept, marks[older:]...)
}

// removeOldMarks removes the marks of output that has been rotated away.
func (s Shim) removeOldMarks() {
	var current []string
	for _, name := range []string{outputFile, olderFile} {
		if file, err := os.Open(s.File(name)); err == nil {
			current = append(current, s.marksFile(file))
			file.Close()
		}
	}
	all, _ := filepath.Glob(s.File("times-*"))
	for _, name := range all {
		if !slices.Contains(current, name) {
			_ = os.Remove(name)
		}
	}
}

// markOutput marks the output if it has changed since it was last seen, and returns how it is now.
// Idle output costs one stat.
func (s Shim) markOutput(seen mark) mark {
	info, err := os.Stat(s.File(outputFile))
	if err != nil {
		return seen
	}
	now := mark{info.Size(), info.ModTime().UnixNano()}
	if now != seen {
		if file, err := os.Open(s.File(outputFile)); err == nil {
			_, _ = s.mark(file, now.Size) // a reader gets the error
			file.Close()
		}
	}
	return now
}
