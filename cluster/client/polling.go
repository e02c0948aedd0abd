package client

import (
	"context"
	"time"

	"github.com/ciaocloud/ciao/internal/wait"
)

// longestPause bounds the pause between two polls.
const longestPause = 2 * time.Second

// pausePolling sleeps for a fortieth of the time since began, but at least for shortest. Polls thus
// become rarer during a long wait, and leave a busy controller time for its work.
func pausePolling(ctx context.Context, began time.Time, shortest time.Duration) error {
	return wait.Sleep(ctx, min(max(time.Since(began)/40, shortest), longestPause))
}
