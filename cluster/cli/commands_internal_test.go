package cli

import (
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
