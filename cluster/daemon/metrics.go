package daemon

import (
	"context"
	"log/slog"
	"time"

	"github.com/ciaocloud/ciao/cluster/internal/metrics"
)

// metricsPause is how long a daemon waits before it tries again to serve its metrics.
const metricsPause = time.Minute

// serveMetrics serves /metrics at an address of the cluster file; empty is nowhere. The daemon goes
// on without them, because instances matter more.
func serveMetrics(key, address string, logger *slog.Logger, sources ...metrics.Source) part {
	return func(ctx context.Context) error {
		for address != "" && ctx.Err() == nil {
			listener, err := listen(ctx, address, key)
			if err == nil {
				err = metrics.Serve(ctx, listener, sources...)
			}
			if ctx.Err() == nil {
				logger.Error("there are no metrics; retrying in a minute", "error", err)
			}
			select {
			case <-ctx.Done():
			case <-time.After(metricsPause):
			}
		}
		<-ctx.Done()
		return nil
	}
}
