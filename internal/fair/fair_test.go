package fair

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// An item's first letter is its tenant.
func add(q *Queue[string], items string) {
	for item := range strings.FieldsSeq(items) {
		q.Add(item[:1], item)
	}
}

func TestQueue(t *testing.T) {
	var q Queue[string]
	take := func(rounds int, want string) {
		t.Helper()
		if got := strings.Join(q.Take(rounds), " "); got != want {
			t.Errorf("took %q, want %q", got, want)
		}
	}
	add(&q, "a1 a2 a3 a4 a5 a6 b1 a1 b2 c1")
	q.Remove("a2")
	if q.Len() != 8 || q.LenOf("a") != 5 || q.LenOf("d") != 0 {
		t.Errorf("it has %d items, %d of them of a", q.Len(), q.LenOf("a"))
	}
	take(2, "a1 b1 c1 a3 b2")
	take(1, "a4")
	add(&q, "b3") // while a4 is being handled
	take(9, "b3 a5 a6")
	if _, item, ok := q.Next(); ok {
		t.Errorf("the empty queue returned %q", item)
	}
}

func TestInterleave(t *testing.T) {
	got := Interleave(map[string]string{"a1": "a", "a2": "a", "a3": "a", "b1": "b", "c1": "c", "c2": "c"})
	if want := "a1 b1 c1 a2 c2 a3"; strings.Join(got, " ") != want {
		t.Errorf("got %v, want %s", got, want)
	}
}

func TestSlots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewSlots(3, 2)
		granted, releases := make(chan string, 16), make(chan func(), 16)
		ask := func(names string) {
			for name := range strings.FieldsSeq(names) {
				go func() {
					release, _ := s.Acquire(t.Context(), name[:1])
					releases <- release
					granted <- name
				}()
				synctest.Wait()
			}
		}
		releaseOldest := func() { (<-releases)() }
		expect := func(want string) {
			t.Helper()
			synctest.Wait()
			var got []string
			for len(granted) > 0 {
				got = append(got, <-granted)
			}
			if strings.Join(got, " ") != want {
				t.Fatalf("granted %v, want %q", got, want)
			}
		}
		ask("a1 a2 a3 a4 a5")
		expect("a1 a2")
		ask("b1 b2 c1")
		expect("b1") // at once, although a has waited for longer
		for _, next := range []string{"a3", "b2", "c1", "a4", "a5"} {
			releaseOldest()
			expect(next)
		}
		releaseOldest() // c1
		ask("a6")
		expect("")
		s.SetShare(3)
		expect("a6")

		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := s.Acquire(ctx, "d"); !errors.Is(err, context.Canceled) {
			t.Errorf("a cancelled wait returned %v", err)
		}
		for range 3 {
			releaseOldest()
		}
		if s.free != 3 || len(s.held) > 0 || s.waiting.Len() > 0 {
			t.Errorf("in the end %d are free, %v are held, and %d wait", s.free, s.held, s.waiting.Len())
		}
	})
}

func TestThrottle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var throttle Throttle
		work := func(when string, d, want time.Duration) {
			t.Helper()
			time.Sleep(throttle.Rest("a"))
			begun := time.Now()
			throttle.Note("a")
			time.Sleep(d)
			if throttle.Charge("a", begun); throttle.Rest("a") != want || throttle.Rest("b") != 0 {
				t.Errorf("%s, a rests for %s, want %s; b for %s", when, throttle.Rest("a"), want, throttle.Rest("b"))
			}
		}
		throttle.Note("")
		work("alone", time.Millisecond, 0)
		throttle.Note("b")
		work("beside b", time.Millisecond, time.Millisecond)
		work("after long work", longestRest*3/2, longestRest)
		work("when b has gone", time.Millisecond, 0)
	})
}
