package restic

import (
	"testing"
	"time"
)

func TestWatchdog(t *testing.T) {
	type second struct {
		bytes, connections int64
		progress, failure  bool
	}
	const day = 24 * 3600
	for name, c := range map[string]struct {
		at   func(s int) second
		want verdict
		when int
	}{
		"slow, but moving":     {func(s int) second { return second{bytes: 1000, connections: 1} }, alive, day},
		"progress, no traffic": {func(s int) second { return second{progress: s%1000 == 0} }, alive, day},
		"idle connections":     {func(s int) second { return second{progress: s%300 == 0, connections: int64(max(0, 90-s%300))} }, alive, day},
		"occasional failures":  {func(s int) second { return second{bytes: 1 << 20, connections: 1, failure: s%200 == 0} }, alive, day},
		"a burst of failures":  {func(s int) second { return second{bytes: 1 << 20, connections: 1, failure: s < 20} }, alive, day},
		"failures, progress":   {func(s int) second { return second{bytes: 1 << 20, connections: 1, failure: true, progress: s%60 == 0} }, alive, day},
		"silent":               {func(s int) second { return second{connections: 1} }, silent, 120},
		"failing with traffic": {func(s int) second { return second{bytes: 1 << 20, connections: 1, failure: s%20 == 0} }, failing, 140},
		"dripping":             {func(s int) second { return second{bytes: 1, connections: 1} }, stuck, 1800},
		"a hung mount":         {func(s int) second { return second{} }, stuck, 1800},
	} {
		began := time.Now()
		dog, got, s, bytes := newWatchdog(stallLimit, began), alive, 0, int64(0)
		for got == alive && s < day {
			s++
			now := c.at(s)
			if dog.advance(now.progress); now.failure {
				dog.fail()
			}
			bytes += now.bytes
			got = dog.check(began.Add(time.Duration(s)*time.Second), bytes, now.connections)
		}
		if got != c.want || s != c.when {
			t.Errorf("%s: verdict %d after %d s, want %d after %d s", name, got, s, c.want, c.when)
		}
	}
}
