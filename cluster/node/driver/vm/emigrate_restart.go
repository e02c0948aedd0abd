package vm

import (
	"cmp"
	"context"
	"os"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
)

// shutDown finishes the mirrors after the guest has shut down, or its grace time has passed. QEMU
// outlives the guest for that.
func (e *emigrant) shutDown(ctx context.Context) error {
	e.order.Pausing()
	deadline := time.Now().Add(e.order.Grace)
	if err := cmp.Or(e.record.set(stopping), os.Chtimes(e.record.Name(), time.Time{}, deadline), e.carrier.MarkStopped()); err != nil {
		return err
	}
	if err := e.carrier.talk(ctx, func(monitor *qemu.Monitor) error { return e.lastPass(ctx, monitor, deadline) }); err != nil {
		return err
	}
	return cmp.Or(e.driver.Stop(context.WithoutCancel(ctx), e.carrier.ID, 0), e.record.set(untouched))
}

func (e *emigrant) lastPass(ctx context.Context, monitor *qemu.Monitor, deadline time.Time) error {
	if err := monitor.HoldAtShutdown(ctx, true); err != nil {
		return err
	}
	var failed error
	var pressed time.Time
	status := qemu.Running
	err := e.await(ctx, monitor, false, func([]qemu.Mirror) bool {
		if status, failed = monitor.Status(ctx); failed != nil || status == qemu.Off || time.Now().After(deadline) {
			return true
		}
		if time.Since(pressed) > pressEvery {
			pressed, failed = time.Now(), monitor.Powerdown(ctx)
		}
		return failed != nil
	})
	if err = cmp.Or(err, failed); err != nil {
		return err
	}
	limited, cancel := e.limitPause(ctx)
	defer cancel()
	if status != qemu.Off {
		e.carrier.MarkKilled()
		err = monitor.Pause(limited)
	}
	if err == nil {
		err = e.finishMirrors(limited, monitor)
	}
	if err == nil {
		_, err = e.remote.call(limited, request{Step: stepEnd})
	}
	if err != nil {
		return cmp.Or(context.Cause(limited), err)
	}
	return nil
}

// finishShutdown ends a machine whose migration has failed after its guest was asked to shut down.
// That request cannot be taken back.
func (d *Driver) finishShutdown(ctx context.Context, c carrier, record copyRecord) error {
	info, err := record.Stat()
	if err != nil {
		return err
	}
	status := qemu.Off
	err = d.undo(ctx, c, func(ctx context.Context) error {
		return c.talk(ctx, func(monitor *qemu.Monitor) (err error) {
			if err = monitor.HoldAtShutdown(ctx, false); err == nil {
				status, err = monitor.Status(ctx)
			}
			return err
		})
	})
	if err != nil {
		return err
	}
	var grace time.Duration
	if status == qemu.Running {
		grace = max(0, time.Until(info.ModTime()))
	}
	return d.Stop(ctx, c.ID, grace)
}
