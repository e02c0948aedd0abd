package edgesim_test

//test:race release
//test:tier push

import (
	"context"
	"errors"
	"math"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/cluster/daemon/simulation/edgesim"
	"github.com/ciaocloud/ciao/internal/require"
)

func run(t *testing.T, c edgesim.Config) edgesim.Report {
	t.Helper()
	r, err := edgesim.Run(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// Requests need only CPUs here: with memory, chance decides too much in an edge of this size.
func TestBusyEdgePlacesAtOnce(t *testing.T) {
	require.Slow(t)
	r := run(t, edgesim.Config{Members: 1 << 13, Use: 0.8, Churn: 0.1, WarmUp: 6 * time.Minute, Duration: 3 * time.Minute, Seed: 1})
	if math.Abs(r.CPUUsePercent-80) > 0.1 || r.AtOncePercent < 97 || r.Messages > 4 {
		t.Errorf("%.1f %% placed at once with %.1f messages at %.1f %% use; want at least 97 %% with at most 4 at 80 %%",
			r.AtOncePercent, r.Messages, r.CPUUsePercent)
	}
	if math.Abs(r.UpkeepMessages-0.2) > 0.005 {
		t.Errorf("upkeep is %.3f messages a second; want one swap in 10 s", r.UpkeepMessages)
	}
	if r.DeadEntriesPercent == 0 || r.DeadEntriesPercent > 0.5 {
		t.Errorf("%.2f %% of the entries are dead; want a few", r.DeadEntriesPercent)
	}
	if largest := r.Sizes[len(r.Sizes)-1]; largest.Requests < r.Requests*3/100 || largest.AtOncePercent < 70 {
		t.Errorf("the largest size should be 5 %% of %d requests, and mostly placed at once: %+v", r.Requests, largest)
	}
}

// CARAVELA's requests need more large members than its edge has.
func TestEachFailureHasItsCause(t *testing.T) {
	r := run(t, edgesim.Config{Members: 1 << 11, Use: 0.8, MemoryScale: 1, WarmUp: 4 * time.Minute, Duration: 2 * time.Minute, Seed: 1})
	if sum := r.AtOncePercent + r.NoRoomPercent + r.ScarcePercent + r.MissedPercent; math.Abs(sum-100) > 1e-9 {
		t.Errorf("the outcomes add up to %g %%: %+v", sum, r.Placements)
	}
	if math.Round(r.MaxUsePercent) != 35 || r.AtOncePercent > 80 || r.NoRoomPercent+r.ScarcePercent < 2*r.MissedPercent {
		t.Errorf("the mix fits %.0f %% of the edge, and most failures should be for lack of room: %+v", r.MaxUsePercent, r.Placements)
	}
}

func TestSeedDecidesResult(t *testing.T) {
	c := edgesim.Config{Members: 2600, Use: 0.02, Churn: 5, Loss: 0.1, Duration: 20 * time.Second, Seed: 1} // enough for parallel rounds
	first := run(t, c)
	if diff := cmp.Diff(first, run(t, c)); diff != "" {
		t.Errorf("same seed: %s", diff)
	}
	if c.Seed++; cmp.Equal(first, run(t, c)) {
		t.Error("another seed gave the same result")
	}
}

// In a small edge, a request fails only if no member has room, however stale the views are.
func TestSmallEdgeMissesNoRoom(t *testing.T) {
	for _, members := range []int{1, 2, 5, 40} {
		r := run(t, edgesim.Config{Members: members, Use: 0.9, MemoryScale: 0.5, Duration: 4 * time.Hour / time.Duration(1+members/10), Seed: 3})
		if r.AtOncePercent == 0 || r.NoRoomPercent == 0 || math.Abs(r.AtOncePercent+r.NoRoomPercent-100) > 1e-9 {
			t.Errorf("%d members: %+v", members, r.Placements)
		}
	}
}

func TestLostMessagesAreCounted(t *testing.T) {
	c := edgesim.Config{Members: 300, Use: 0.3, WarmUp: 4 * time.Minute, Duration: 10 * time.Minute, Seed: 1}
	clean := run(t, c)
	c.Loss = 0.3
	if lossy := run(t, c); lossy.Messages < 1.3*clean.Messages || lossy.PlacedPercent < 99 {
		t.Errorf("with loss %+v, without %+v", lossy.Placements, clean.Placements)
	}
}

func TestCancelEndsRun(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	_, err := edgesim.Run(ctx, edgesim.Config{Members: 10, Use: 0.5, Duration: time.Hour, Progress: func(done float64) {
		if done > 0.51 {
			t.Fatal("it goes on")
		} else if done > 0.5 {
			cancel()
		}
	}})
	if !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}
