package etcdembed

import (
	"errors"
	"log/slog"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/internal/require"
)

// This fails if a new version of etcd renames its histogram, or describes it differently.
func TestSyncsOfTheLogAreMeasured(t *testing.T) {
	s, err := Start(t.Context(), Config{Dir: t.TempDir(), Log: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	defer s.Close()
	if count, sum := logSyncs(); count == 0 || sum <= 0 {
		t.Errorf("a start has made %d syncs in %v", count, sum)
	}
}

func TestDiskVerdict(t *testing.T) {
	samples := map[rune]sample{
		'.': {took: time.Millisecond}, 's': {took: 303 * time.Millisecond}, 'm': {took: 450 * time.Millisecond},
		'L': {took: 3 * time.Second}, 'x': {err: errors.New("read-only")},
	}
	slow := Disk{Slow: 300 * time.Millisecond}
	for history, want := range map[string][]Disk{ // the changes of the verdict
		"..L.........L...x...":         nil,
		"s.s.s.s.s.s.sss.s.s.":         nil,
		"ssssssss":                     {slow},
		"ssssssss.s..s.s...ssmmmmmmmm": {slow},
		"ssssssss........":             {slow, {}},
		"ssssssssLLLLLL":               {slow, {Slow: 3 * time.Second}},
		"xxxxxxxx.x.x........":         {{Problem: "read-only"}, {}},
	} {
		var judge diskJudge
		var last Disk
		var got []Disk
		for _, r := range history {
			judge.add(samples[r])
			if now := (Disk{Slow: judge.Slow, Problem: judge.Problem}); now != last {
				got, last = append(got, now), now
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: the verdicts are %+v, want %+v", history, got, want)
		}
	}
}

func TestWhoOutdoesTheLeader(t *testing.T) {
	type missed = map[uint64]int
	slow := Disk{Slow: time.Second, Suspect: true}
	for name, test := range map[string]struct {
		own, other   condition // members 1 and 2
		likely, sure bool
	}{
		"both healthy":        {},
		"slow disk":           {own: condition{Disk: slow}, likely: true, sure: true},
		"one slow sync":       {own: condition{Disk: Disk{Suspect: true}}, likely: true},
		"both getting slow":   {own: condition{Disk: slow}, other: condition{Disk: Disk{Suspect: true}}},
		"cut link":            {own: condition{Missed: missed{3: maxMissed}}, likely: true, sure: true},
		"one lost probe":      {own: condition{Missed: missed{3: 1}}, likely: true},
		"dead third":          {own: condition{Missed: missed{3: 9}}, other: condition{Missed: missed{3: 1}}},
		"other has restarted": {own: condition{Missed: missed{2: 1, 3: 9}}},
		"other has a cut":     {own: condition{Disk: slow}, other: condition{Missed: missed{3: 1}}},
	} {
		test.own.ID, test.other.ID, test.other.Judges = 1, 2, true
		voters := []uint64{1, 2, 3}
		if likely, sure := test.other.outdoes(test.own, voters, false), test.other.outdoes(test.own, voters, true); likely != test.likely || sure != test.sure {
			t.Errorf("%s: likely is %v and sure %v", name, likely, sure)
		}
		if test.other.Judges = false; test.other.outdoes(test.own, voters, false) {
			t.Errorf("%s: a member of an earlier release counts as healthy", name)
		}
	}
}

// While faults stay as they are, the leadership must come to rest.
func TestHandOversEnd(t *testing.T) {
	random, voters := rand.New(rand.NewPCG(1, 2)), []uint64{1, 2, 3, 4, 5}
	for range 5000 {
		all := make([]condition, len(voters))
		for i, id := range voters {
			all[i] = condition{ID: id, Judges: true, Missed: map[uint64]int{}}
			if random.IntN(4) == 0 {
				all[i].Disk = Disk{Slow: time.Second, Suspect: true}
			}
			for _, other := range voters {
				if other != id && random.IntN(5) == 0 {
					all[i].Missed[other] = 1 + random.IntN(maxMissed)
				}
			}
		}
		for leader, moves := 0, 0; leader >= 0; moves++ {
			if moves > len(voters) {
				t.Fatalf("the leadership circles among %+v", all)
			}
			own := all[leader]
			leader = slices.IndexFunc(all, func(c condition) bool { return c.ID != own.ID && c.outdoes(own, voters, true) })
		}
	}
}
