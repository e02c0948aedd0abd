package logview

import (
	"testing"
	"time"
)

func TestParseTime(t *testing.T) {
	now := time.Date(2026, 3, 10, 12, 0, 0, 0, time.FixedZone("", 3600))
	for text, want := range map[string]string{
		"90m": "03-10 09:30", "2d": "03-08 11:00", "2026-03-01": "02-28 23:00", "2026-03-01 08:15": "03-01 07:15",
		"2026-03-01T08:15:00.5Z": "03-01 08:15", "1772352900": "03-01 08:15", "": "", "10": "", "-5m": "", "2026-02-30": "",
	} {
		at, err := ParseTime("since", text, now)
		if got := at.UTC().Format("01-02 15:04"); (err != nil) != (want == "") || err == nil && got != want {
			t.Errorf("%q is %s, %v; want %q", text, got, err, want)
		}
	}
}
