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
			if err := s.add(mergedLine{int64(n / 2), fmt.Sprintln(instance, n)}); err != nil || s.size >= s.limit {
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
