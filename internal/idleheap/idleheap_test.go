package idleheap

import "testing"

func TestReleasesOnlyWhenIdleAndWorthIt(t *testing.T) {
	var h history
	var total uint64
	for _, step := range []struct {
		name            string
		allocated, live uint64 // KiB
		want            bool
	}{
		{"start-up", 9000, 4000, false},
		{"idle after start-up", 10, 4000, true},
		{"little garbage", 300, 4000, false},
		{"garbage adds up", 300, 4000, true},
		{"busy", 900_000, 500_000, false},
		{"still busy", 3000, 500_000, false},
		{"idle after work", 0, 500_000, true},
		{"little garbage for a large heap", 1500, 500_000, false},
	} {
		total += step.allocated << 10
		if got := h.due(total, step.live<<10); got != step.want {
			t.Errorf("%s: due is %t, want %t", step.name, got, step.want)
		}
	}
}

func TestGrowthIsBounded(t *testing.T) {
	for mib, want := range map[uint64]int{0: 300, 100: 300, 2048: 150, 200_000: 100} {
		if got := percent(mib << 20); got != want {
			t.Errorf("GOGC for %d MiB is %d, want %d", mib, got, want)
		}
	}
}
