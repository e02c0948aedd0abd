package cli

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"
)

func TestSplitRemote(t *testing.T) {
	for _, test := range []struct{ arg, system, instance, path string }{
		{"web:/a:b", "linux", "web", "/a:b"},
		{"c:/a", "linux", "c", "/a"},
		{`C:\a`, "windows", "", `C:\a`},
		{`\\?\C:\a`, "windows", "", `\\?\C:\a`},
		{"db:a", "windows", "db", "a"},
		{"./a:b", "linux", "", "./a:b"},
		{"-", "linux", "", "-"},
	} {
		if instance, path := splitRemote(test.arg, test.system); instance != test.instance || path != test.path {
			t.Errorf("%s on %s is %q and %q", test.arg, test.system, instance, path)
		}
	}
}

func TestParseSince(t *testing.T) {
	now := time.Date(2026, 3, 10, 12, 0, 0, 0, time.FixedZone("", 3600))
	for text, want := range map[string]string{
		"90m": "03-10 09:30", "2d": "03-08 11:00", "2026-03-01": "02-28 23:00", "2026-03-01 08:15": "03-01 07:15",
		"2026-03-01T08:15:00.5Z": "03-01 08:15", "1772352900": "03-01 08:15", "": "", "10": "", "-5m": "", "2026-02-30": "",
	} {
		at, err := parseSince(text, now)
		if got := at.UTC().Format("01-02 15:04"); (err != nil) != (want == "") || err == nil && got != want {
			t.Errorf("%q is %s, %v; want %q", text, got, err, want)
		}
	}
}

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
