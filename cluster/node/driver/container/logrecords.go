package container

import (
	"bufio"
	"context"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/pkg/stdcopy"

	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// pieceBytes is the size at which the engine splits long lines (daemon/logger/copier.go).
const pieceBytes = 16 << 10

// record is an entry of the engine's log: a line, or a piece of a long line. All pieces of a line
// have the same time.
type record struct {
	stream int // 0 is stdout, 1 is stderr
	time   string
	text   string
}

// endsLine is false for all but the last piece of a long line.
func (r record) endsLine() bool { return len(r.text) < pieceBytes || strings.HasSuffix(r.text, "\n") }

func countLines(records []record) (lines int) {
	for _, r := range records {
		if r.endsLine() {
			lines++
		}
	}
	return lines
}

// storedBytes is at least the size of records in the files of the engine's local driver.
func storedBytes(records []record) (size int) {
	const (
		framing = 32 // two lengths, the stream's name, the time, and the text's tag and length
		partial = 96 // the id and number of a piece of a long line, or of an unfinished one
	)
	var split [2]bool
	for _, r := range records {
		size += len(r.text) + framing
		piece := !strings.HasSuffix(r.text, "\n")
		if piece || split[r.stream] {
			size += partial
		}
		split[r.stream] = piece
	}
	return size
}

// lastRecords reads the last records of a container's log; all of them if count is not positive.
func (l *logReader) lastRecords(ctx context.Context, id string, count int) (records []record, err error) {
	ctx, cancel := context.WithTimeout(ctx, quickCall)
	defer cancel()
	options := container.LogsOptions{ShowStdout: true, ShowStderr: true, Timestamps: true, Tail: "all"}
	if count > 0 {
		options.Tail = strconv.Itoa(count)
	}
	stream, err := l.engine().ContainerLogs(ctx, l.name(id), options)
	if err != nil {
		return nil, err
	}
	defer stream.Close()
	// Every record begins with its time, so the container cannot choose the first byte.
	buffered := bufio.NewReader(stream)
	if first, _ := buffered.Peek(1); len(first) == 1 && stdcopy.StdType(first[0]) > stdcopy.Systemerr {
		text, err := io.ReadAll(buffered)
		return terminalRecords(string(text)), err
	}
	_, err = stdcopy.StdCopy(recorder{&records, 0}, recorder{&records, 1}, buffered)
	return records, err
}

var recordTime = lazyregexp.New(`\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{9}Z `)

// terminalRecords splits the log of a container with a terminal, which the engine sends without
// frames. A record that lacks a newline, such as the last prompt of a run, ends at the next one's
// time. A time that the program has printed is earlier than that of its record.
func terminalRecords(log string) (records []record) {
	for line := range strings.Lines(log) {
		time, text, _ := strings.Cut(line, " ")
		start := 0
		for _, at := range recordTime.FindAllStringSubmatchIndex(text, -1) {
			if next := text[at[0] : at[1]-1]; at[0] > start && next >= time {
				records = append(records, record{0, time, text[start:at[0]]})
				time, start = next, at[1]
			}
		}
		records = append(records, record{0, time, text[start:]})
	}
	return records
}

// recorder collects the records of one stream. Each Write is one record.
type recorder struct {
	records *[]record
	stream  int
}

func (r recorder) Write(data []byte) (int, error) {
	time, text, _ := strings.Cut(string(data), " ")
	*r.records = append(*r.records, record{r.stream, time, text})
	return len(data), nil
}

// position is a place in a log. The engine has no offsets, and the pieces of a long line may be
// identical, so it counts from the last end of a line.
type position struct {
	line   record // the last record that ends a line; zero if the log has none
	pieces int    // records after it
	last   record
}

// endOf is the position after the records.
func endOf(records []record) (p position) {
	for _, r := range records {
		p.last = r
		if p.pieces++; r.endsLine() {
			p.line, p.pieces = r, 0
		}
	}
	return p
}

// within says whether the position can be found in the last records of a log.
func (p position) within(records []record) bool { return slices.Contains(records, p.line) }

// next is the index of the first record after the position. records must be the whole log unless
// the position is within them. found is false if the position has been rotated away.
func (p position) next(records []record) (index int, found bool) {
	index = slices.Index(records, p.line) + 1 + p.pieces
	if p.last == (record{}) || index > 0 && index <= len(records) && records[index-1] == p.last {
		return index, true
	}
	// Only the beginning of a line is gone, which is longer than a log file.
	for i, r := range slices.Backward(records) {
		if r == p.last {
			return i + 1, true
		}
	}
	return 0, false
}
