package container

import (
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
