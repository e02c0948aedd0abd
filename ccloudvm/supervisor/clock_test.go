package supervisor

import (
	"testing"
	"time"
)

func TestJumped(t *testing.T) {
	noon := time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)
	before := moment{noon, time.Minute}
	for name, test := range map[string]struct {
		wall, awake time.Duration
		want        bool
	}{
		"two seconds passed":           {2 * time.Second, 2 * time.Second, false},
		"the host was busy":            {time.Minute, time.Minute, false},
		"the host slept for an hour":   {time.Hour + 2*time.Second, 2 * time.Second, true},
		"its clock was set back a bit": {-3 * time.Second, 2 * time.Second, true},
	} {
		if got := jumped(before, moment{noon.Add(test.wall), time.Minute + test.awake}); got != test.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}
