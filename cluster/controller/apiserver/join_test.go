package apiserver

import (
	"testing"
	"time"
)

// TestGuesses: an address that has sent many wrong tokens waits, and no other does.
func TestGuesses(t *testing.T) {
	var g guesses
	start := time.Date(2026, 3, 4, 12, 0, 0, 0, time.UTC)
	for range maxGuesses {
		if err := g.judge("192.0.2.1:7", start); err != nil {
			t.Fatal(err)
		}
		g.note("192.0.2.1:7", start)
		g.note("[2001:db8::1]:7", start)
	}
	for _, test := range []struct {
		from    string
		after   time.Duration
		refused bool
	}{
		{"192.0.2.1:8", 0, true}, {"[::ffff:192.0.2.1]:8", 0, true}, {"192.0.2.2:7", 0, false}, {"192.0.2.1:7", guessPeriod, false},
		{"[2001:db8::2]:7", time.Second, true}, {"[2001:db8:0:1::1]:7", 0, false},
	} {
		if err := g.judge(test.from, start.Add(test.after)); (err != nil) != test.refused {
			t.Errorf("%s after %v: %v", test.from, test.after, err)
		}
	}
}
