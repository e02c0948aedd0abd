package guestos

import (
	"context"
)

// GrowRoot grows the root file system. If it was full, it also restarts the failed services.
func GrowRoot(ctx context.Context, client Runner, wasFull bool) error {
	_, err := AsRoot(ctx, client, "grow.sh", nil)
	if err == nil && wasFull {
		_, _ = AsRoot(ctx, client, "revive.sh", nil) // a service may have failed for another reason
	}
	return err
}
