package container

import (
	"slices"
	"strings"
	"testing"
)

func TestPositionInALog(t *testing.T) {
	line := func(time string) record { return record{time: time, text: "same\n"} }
	piece := func(letter string) record { return record{time: "9", text: strings.Repeat(letter, pieceBytes)} }
	a, b, x := line("1"), line("2"), piece("x")
	for name, test := range map[string]struct {
		read, now []record
		next      int
		found     bool
	}{
		"nothing was read":          {nil, []record{a}, 0, true},
		"equal lines":               {[]record{a}, []record{a, b}, 1, true},
		"equal pieces":              {[]record{a, x, x}, []record{a, x, x, x, x}, 3, true},
		"pieces from the beginning": {[]record{x}, []record{x, x}, 1, true},
		"a line longer than a file": {[]record{a, x, piece("y")}, []record{piece("y"), piece("z")}, 1, true},
		"rotated away":              {[]record{a}, []record{b}, 0, false},
	} {
		if next, found := endOf(test.read).next(test.now); next != test.next || found != test.found {
			t.Errorf("%s: %d, %t", name, next, found)
		}
	}
}

func TestTerminalRecords(t *testing.T) {
	const t1, t2, t3 = "2026-01-01T00:00:01.000000000Z", "2026-01-01T00:00:02.000000000Z", "2026-01-01T00:00:03.000000000Z"
	piece := strings.Repeat("x", pieceBytes)
	want := []record{{0, t2, "printed at " + t1 + " \r\n"}, {0, t2, "/ # "}, {0, t3, piece}, {0, t3, "end\r\n"}, {0, t3, "/ # "}}
	log := ""
	for _, r := range want {
		log += r.time + " " + r.text
	}
	if got := terminalRecords(log); !slices.Equal(got, want) {
		t.Errorf("got %.60v", got)
	}
}
