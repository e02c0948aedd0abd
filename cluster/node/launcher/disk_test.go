package launcher

import (
	"context"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ciaocloud/ciao/cluster/internal/payload"
)

func TestWatchDisk(t *testing.T) {
	for name, c := range map[string]struct {
		lasts, takes time.Duration
		err          error
		want         string // the times and reasons, from the beginning of the fault
	}{
		"full":           {time.Minute, 0, syscall.ENOSPC, "0s is full; 1m0s"},
		"read-only":      {time.Minute, 0, syscall.EROFS, "0s is read-only; 1m0s"},
		"slow":           {time.Minute, time.Second, nil, "21s takes more than 250ms for each sync; 1m16s"},
		"one slow sync":  {time.Second, 5 * time.Second, nil, ""},
		"hung":           {time.Minute, time.Minute, nil, "12s does not respond; 1m4s"},
		"no descriptors": {time.Minute, 0, syscall.EMFILE, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
			defer cancel()
			from := time.Now().Add(time.Minute)
			var told []string
			watchDisk(ctx, "/data", func(string) error {
				if age := time.Since(from); age < 0 || age >= c.lasts {
					return nil
				}
				time.Sleep(c.takes)
				return c.err
			}, func(f payload.Fault) {
				told = append(told, fmt.Sprint(time.Since(from), strings.TrimPrefix(f.Reason, "the disk of /data")))
			})
			if got := strings.Join(told, "; "); got != c.want {
				t.Errorf("%s: got %q, want %q", name, got, c.want)
			}
		})
	}
}
