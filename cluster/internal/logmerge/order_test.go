package logmerge

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestLineSorterSpills(t *testing.T) {
	directory := t.TempDir()
	t.Setenv("TMPDIR", directory)
	var out, want strings.Builder
	s := lineSorter{out: &out, limit: 10 * lineOverhead}
	for instance := range 3 {
		for n := range 40 {
			if err := s.add(mergedLine{order: int64(n / 2), text: fmt.Sprintln(instance, n)}); err != nil || s.size >= s.limit {
				t.Fatalf("holds %d bytes: %v", s.size, err)
			}
		}
	}
	for n := 0; n < 40; n += 2 {
		for instance := range 3 {
			fmt.Fprintf(&want, "%d %d\n%[1]d %[3]d\n", instance, n, n+1)
		}
	}
	if err := s.printEarlier(t.Context()); err != nil || out.String() != want.String() {
		t.Errorf("printed %q: %v", &out, err)
	}
	if left, _ := os.ReadDir(directory); len(left) > 0 {
		t.Errorf("left %v", left)
	}
}

func TestBacklogKeepsTheNewestLinesWithoutAFile(t *testing.T) {
	t.Setenv("TMPDIR", "/nonexistent")
	for name, c := range map[string]struct {
		backlog Backlog
		want    string
	}{
		"lines": {Backlog{Lines: 3, Bytes: 1 << 20}, "a99 b99 c99"},
		"bytes": {Backlog{Lines: 100, Bytes: 3 * (lineOverhead + 4)}, "a99 b99 c99"},
	} {
		var out strings.Builder
		s := lineSorter{out: &out, limit: 2 * c.backlog.Bytes, backlog: &c.backlog}
		for _, instance := range "abc" {
			for n := range 100 {
				if err := s.add(mergedLine{order: int64(n), text: fmt.Sprintf("%c%02d ", instance, n)}); err != nil || s.size >= s.limit {
					t.Fatalf("%s: holds %d bytes: %v", name, s.size, err)
				}
			}
		}
		if err := s.printEarlier(t.Context()); err != nil || out.String() != c.want+" " || !c.backlog.Cut {
			t.Errorf("%s: printed %q, cut %t: %v", name, &out, c.backlog.Cut, err)
		}
	}
}
