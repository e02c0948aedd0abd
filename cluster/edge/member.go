package edge

import (
	"context"
	"errors"
)

// Run is the daemon. It closes both listeners, and returns nil when ctx ends.
func Run(ctx context.Context, config Config) error {
	if _, err := Load(config.Dir); err != nil {
		return err
	}
	<-ctx.Done()
	return errors.Join(config.Listener.Close(), config.Socket.Close())
}
