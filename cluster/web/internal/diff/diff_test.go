package diff

import (
	"fmt"
	"strings"
	"testing"
)

func (d Diff) String() string {
	var hunks []string
	for _, hunk := range d.Hunks {
		var lines []string
		for _, l := range hunk {
			lines = append(lines, map[Kind]string{Added: "+", Removed: "-"}[l.Kind]+fmt.Sprint(l.Number)+l.Text)
		}
		hunks = append(hunks, strings.Join(lines, " "))
	}
	return strings.Join(hunks, " | ")
}

func TestLines(t *testing.T) {
	lines := func(letters string) string { return strings.Join(strings.Split(letters, ""), "\n") }
	for name, c := range map[string]struct{ old, new, want string }{
		"equal":           {"a\nb\n", "a\nb", ""},
		"created":         {"", "a\n", "+1a"},
		"emptied":         {"a\n", "", "-1a"},
		"carriage return": {"a\r\n", "a\n", "-1a\r +1a"},
		"context":         {lines("abcdefghi"), lines("abcdXfghi"), "2b 3c 4d -5e +5X 6f 7g 8h"},
		"near changes":    {lines("abcdefgh"), lines("XbcdefgY"), "-1a +1X 2b 3c 4d 5e 6f 7g -8h +8Y"},
		"far changes":     {lines("abcdefghi"), lines("bcdefghiY"), "-1a 1b 2c 3d | 6g 7h 8i +9Y"},
	} {
		if d := Lines(c.old, c.new); d.String() != c.want || d.Empty() != (c.want == "") {
			t.Errorf("%s: got %q, want %q", name, d, c.want)
		}
	}
}

// An exact algorithm would need 10^10 steps for this.
func TestLargeTextsAreBounded(t *testing.T) {
	const n = 100_000
	var old, new strings.Builder
	for i := range n {
		fmt.Fprintln(&old, "old", i)
		fmt.Fprintln(&new, "new", i)
	}
	d := Lines(old.String(), new.String())
	if d.Added != n || d.Removed != n || len(d.Hunks) != 1 || len(d.Hunks[0]) != maxLines || d.Omitted != 2*n-maxLines {
		t.Errorf("%d added, %d removed, %d hunks, %d omitted", d.Added, d.Removed, len(d.Hunks), d.Omitted)
	}
	if d := Lines("", strings.Repeat("x", maxBytes+1)); len(d.Hunks) != 0 || d.Omitted != 1 {
		t.Errorf("a huge line gives %d hunks, with %d omitted", len(d.Hunks), d.Omitted)
	}
}

func TestMerge(t *testing.T) {
	lines := func(letters string) string { return strings.Join(strings.Split(letters, ""), "\n") }
	for name, c := range map[string]struct{ mine, theirs, want string }{
		"apart":          {"Xbcde", "abcdY", "XbcdY"},
		"added, removed": {"abcdeX", "bcde", "bcdeX"},
		"the same":       {"aXcde", "aXcdY", "aXcdY"},
		"one line":       {"aXcde", "aYcde", ""},
		"adjacent":       {"aXcde", "abYde", ""},
		"one place":      {"abXcde", "abYcde", ""},
	} {
		if got, ok := Merge(lines("abcde"), lines(c.mine), lines(c.theirs)); got != lines(c.want) || ok != (c.want != "") {
			t.Errorf("%s: got %q, %t", name, got, ok)
		}
	}
}
