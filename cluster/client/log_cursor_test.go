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
