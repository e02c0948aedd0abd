package client

import (
	"bufio"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/ciaocloud/ciao/cluster/stream"
)

// TestCursorResumesAnywhere breaks a response at each byte, and reads again as a node would answer.
func TestCursorResumesAnywhere(t *testing.T) {
	lines := []struct {
		second int64
		text   string
	}{{1, "a\n"}, {3, "b\n"}, {3, "c\n"}, {2, "\n"}, {4, "a line that needs several pieces\n"}, {5, "unfinished"}}
	since := func(from time.Time) (log string) {
		for _, line := range lines {
			if at := time.Unix(line.second, 0).UTC(); log != "" || !at.Before(from) {
				log += at.Format(stream.Timestamp) + line.text
			}
		}
		return log
	}
	whole := since(time.Time{})
	for cut := range len(whole) + 1 {
		var l LogCursor
		got := ""
		read := func(response io.Reader, mode LogMode) {
			l.parse(bufio.NewReaderSize(response, 40), mode, func(line LogLine) { got += line.Text + "|" })
		}
		read(io.MultiReader(strings.NewReader(whole[:cut]), iotest.ErrReader(io.ErrUnexpectedEOF)), FollowLog)
		for _, mode := range []LogMode{FinishedLines, FollowLog, FollowLog} {
			read(strings.NewReader(since(l.newest)), mode)
		}
		if want := "a|b|c||a line th|at needs several pieces|unfinishe|d|"; got != want {
			t.Fatalf("cut at %d: %q, want %q", cut, got, want)
		}
	}
}

func TestCursorMarksWhatItMissed(t *testing.T) {
	line := func(second int64, text string) string {
		return time.Unix(second, 0).UTC().Format(stream.Timestamp) + text
	}
	for name, c := range map[string]struct{ first, second, want string }{
		"rotated":            {line(1, "a\n"), line(5, "e\n"), "a|" + stream.Gap + "|e|"},
		"emptied":            {line(1, "a\n"), "", "a|" + stream.Gap + "|"},
		"marked by the node": {line(1, "a\n"), line(4, stream.Gap+"\n") + line(5, "e\n"), "a|" + stream.Gap + "|e|"},
		"unfinished line":    {line(1, "a\n") + line(9, "b"), line(1, "a\n") + line(2, "bc\n"), "a|bc|"},
	} {
		var at LogPosition
		got := ""
		for _, response := range []string{c.first, c.second} {
			l := LogCursor{Log: "id"}
			l.Resume(at)
			l.parse(bufio.NewReader(strings.NewReader(response)), FinishedLines, func(line LogLine) { got += line.Text + "|" })
			at = l.Position()
		}
		if got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestLongLinesAreSplitBetweenCharacters(t *testing.T) {
	text, got := strings.Repeat("aä€𝄞", 40), ""
	response := strings.NewReader(time.Unix(1, 0).UTC().Format(stream.Timestamp) + text + "\n")
	new(LogCursor).parse(bufio.NewReaderSize(response, 39), WholeLog, func(line LogLine) { got += strings.ToValidUTF8(line.Text, "?") })
	if got != text {
		t.Errorf("got %q", got)
	}
}
