package client

import (
	"context"
	"time"

	"github.com/ciaocloud/ciao/internal/wait"
)

// longestPause is the maximum polling interval.
const longestPause = 2 * time.Second

// pausePolling sleeps until the next poll. It backs off to reduce the load on the controller: the
// interval is 2.5% of the time since began, at least shortest and at most longestPause.
func pausePolling(ctx context.Context, began time.Time, shortest time.Duration) error {
	return wait.Sleep(ctx, min(max(time.Since(began)/40, shortest), longestPause))
}
