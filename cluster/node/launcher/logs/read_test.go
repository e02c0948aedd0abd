package logs

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/shim"
	"github.com/ciaocloud/ciao/cluster/stream"
	"github.com/ciaocloud/ciao/internal/require"
)

// carrier has a log that a test writes.
type carrier struct {
	chunks  []driver.LogChunk
	err     error
	between func() // if set, it is called before a second look at the log
}

func (c *carrier) TimedLogs(_ context.Context, _ string, q driver.LogQuery, emit func([]driver.LogChunk) error) error {
	if c.err != nil {
		return c.err
	}
	if err := emit(shim.LastChunks(c.chunks, q.Lines)); err != nil || !q.Follow {
		return err
	}
	c.between()
	return emit(c.chunks)
}

func printed(second int64, text string) *carrier {
	return &carrier{chunks: []driver.LogChunk{{Time: time.Unix(second, 0), Text: []byte(text)}}}
}

var whole = driver.LogQuery{Lines: -1}

func read(t *testing.T, k *Keeper, live driver.TimedLogger, id string, q driver.LogQuery, stamps bool) string {
	t.Helper()
	var text strings.Builder
	if err := k.Read(t.Context(), live, id, q, NewStamper(&text, q.Since, stamps).Write); err != nil && !errors.Is(err, cluster.ErrNotFound) {
		t.Fatal(err)
	}
	return text.String()
}

// A reader resumes by times and offsets, so keeping a log must change neither.
func TestKeepingChangesNoByte(t *testing.T) {
	for seed := range uint64(20) {
		random, directory, id := rand.New(rand.NewPCG(seed, 0)), t.TempDir(), uuid.NewString()
		k, live := Open(directory), &carrier{}
		var want strings.Builder
		all := NewStamper(&want, time.Time{}, true)
		for step := range int64(30) {
			switch random.IntN(5) {
			case 0: // the launcher dies before it has removed the carrier
				require.NoError(t, k.Keep(t.Context(), live, id, "blue"))
				k = Open(directory)
			case 1:
				require.NoError(t, k.Keep(t.Context(), live, id, "blue"))
				live = &carrier{}
			default:
				text := fmt.Sprintf("a%d\n\nb\xff\r\n", step)
				at := random.IntN(len(text))
				chunks := slices.Concat(printed(2*step+1, text[:at]).chunks, printed(2*step+2, text[at:]).chunks)
				live.chunks = append(live.chunks, chunks...)
				require.NoError(t, all.Write(chunks))
			}
			if got := read(t, k, live, id, whole, true); got != want.String() {
				t.Fatalf("seed %d, step %d:\n%q, want\n%q", seed, step, got, &want)
			}
		}
	}
}

func TestLostOutputIsMarked(t *testing.T) {
	const gap = stream.Gap + "\n"
	rotated := printed(2, "new\n")
	rotated.chunks[0].Rotated = true
	half := strings.Repeat("x", maxLogBytes/2) + "\n"
	for name, c := range map[string]struct {
		second *carrier
		want   string
	}{
		"nothing":        {printed(2, "new"), "old\nnew\n"},
		"no carrier":     {&carrier{err: cluster.ErrNotFound}, "old\n"},
		"dead engine":    {&carrier{err: cluster.ErrUnavailable}, "old\n" + gap},
		"rotated":        {rotated, "old\n" + gap + "new\n"},
		"too many lines": {printed(2, strings.Repeat("x\n", maxLines)), gap + strings.Repeat("x\n", maxLines)},
		"too many bytes": {printed(2, half+half), gap + half},
	} {
		k, id := Open(t.TempDir()), uuid.NewString()
		for _, live := range []*carrier{printed(1, "old\n"), c.second, c.second} {
			_ = k.Keep(t.Context(), live, id, "blue")
		}
		if got := read(t, k, nil, id, whole, false); got != c.want {
			t.Errorf("%s: %.100q, want %.100q", name, got, c.want)
		}
	}
}

func TestSlowFollowerDoesNotJumpToTheNextCarrier(t *testing.T) {
	k, id, live := Open(t.TempDir()), uuid.NewString(), printed(1, "first\n")
	live.between = func() {
		live.chunks = append(live.chunks, printed(2, "last\n").chunks...)
		require.NoError(t, k.Keep(t.Context(), live, id, "blue"))
		live.chunks = printed(3, "next\n").chunks
	}
	got := read(t, k, live, id, driver.LogQuery{Lines: -1, Follow: true}, false) + read(t, k, live, id, driver.LogQuery{Lines: 2}, false)
	if got != "first\nlast\nnext\n" {
		t.Errorf("got %q", got)
	}
}

func TestBoundsSpareModestTenants(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := Open(t.TempDir())
		k.perTenant, k.inAll = 4*blockBytes, 7*blockBytes
		go k.Run(t.Context())
		has := func(want map[string]int) {
			t.Helper()
			got := map[string]int{}
			for _, f := range Open(k.directory).files {
				got[f.tenant]++
			}
			if !maps.Equal(got, want) {
				t.Errorf("the tenants have %v logs, want %v", got, want)
			}
		}
		keep := func(tenant string, count int) {
			for range count {
				time.Sleep(time.Second)
				id := uuid.NewString()
				if require.NoError(t, k.Keep(t.Context(), printed(1, "a\n"), id, tenant)); k.fileOf(id) == nil {
					t.Error("the newest log was removed")
				}
			}
		}
		keep("modest", 1)
		keep("red", 9)
		has(map[string]int{"modest": 1, "red": 4})
		keep("blue", 9)
		has(map[string]int{"modest": 1, "red": 3, "blue": 3})
		time.Sleep(cluster.KeptLogPeriod + time.Hour)
		has(nil)
	})
}
