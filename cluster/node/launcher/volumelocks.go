package launcher

import (
	"context"

	"github.com/ciaocloud/ciao/cluster/node/driver/prefill"
)

// lockVolume waits until nobody else is making a volume: instances that share it start at the same
// time. It calls waiting first if it has to wait.
func (l *Launcher) lockVolume(ctx context.Context, id string, waiting func()) (unlock func(), err error) {
	done := make(chan struct{})
	for {
		other, held := l.making.LoadOrStore(id, done)
		if !held {
			return func() { l.making.Delete(id); close(done) }, nil
		}
		waiting()
		select {
		case <-other.(chan struct{}):
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// awaitFills keeps an instance from starting on a shared volume that has only some of the files
// that another instance is filling it with.
func (j *job) awaitFills(ctx context.Context) error {
	for _, v := range j.record.Volumes {
		keeper, err := j.launcher.keeperOf(v)
		if !v.Shared || err != nil {
			continue
		}
		if place, err := keeper.Find(ctx, v.ID); err == nil { // the driver reports a missing one
			if err := prefill.Finish(ctx, place.Directory); err != nil {
				return err
			}
		}
	}
	return nil
}
