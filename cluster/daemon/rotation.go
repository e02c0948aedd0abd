package daemon

import (
	"cmp"
	"context"
	"errors"
	"os"
	"time"

	"github.com/ciaocloud/ciao/cluster/install"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/cnci"
	"github.com/ciaocloud/ciao/internal/wait"
)

// authorityCheck is how often daemons look at the CA file.
const authorityCheck = time.Second

// untilNewAuthority returns a part that ends when the CA file differs from what it is now.
func (e Environment) untilNewAuthority() part {
	file := e.Config.PKI.CAFile()
	had, missing := os.Stat(file)
	return func(ctx context.Context) error {
		for wait.Sleep(ctx, authorityCheck) == nil {
			if now, err := os.Stat(file); err == nil && missing == nil && !(os.SameFile(now, had) && now.ModTime().Equal(had.ModTime())) {
				e.logger().Info("restarting, because the CA file has changed")
				break
			}
		}
		return nil
	}
}

// followingAuthority restarts a daemon within its process when the CA file changes. That also ends
// all connections that the previous CAs have authenticated.
func followingAuthority(run func(context.Context, Environment) error) func(context.Context, Environment) error {
	errChanged := errors.New("the CA file has changed")
	return func(ctx context.Context, e Environment) error {
		if e.Config.Controller.Store.Memory { // a restart would delete all instances
			return run(ctx, e)
		}
		for {
			await := e.untilNewAuthority()
			err := together(ctx, func(ctx context.Context) error { return run(ctx, e) }, func(ctx context.Context) error {
				return cmp.Or(await(ctx), ctx.Err(), errChanged)
			})
			if !errors.Is(err, errChanged) {
				return err
			}
		}
	}
}

// followRotation returns launcher.Config.Rotate, and the part that it wakes.
func (n node) followRotation(drivers []driver.Driver) (func(), part) {
	nothing := func(context.Context) error { return nil }
	rotator := install.Rotator{Settings: n.Config, Renew: n.link.Renew, RenewCNCIs: nothing, ReplaceTunnelKey: nothing}
	for _, d := range drivers {
		if cncis, is := d.(*cnci.Driver); is {
			rotator.RenewCNCIs = cncis.Renew
		}
	}
	if n.mesh != nil {
		rotator.ReplaceTunnelKey = func(ctx context.Context) error { return n.mesh.ReplaceKey(ctx, n.Config.Launcher.WireGuardKeyFile()) }
	}
	wake := make(chan struct{})
	rotate := func() {
		select {
		case wake <- struct{}{}:
		default: // the leader asks again
		}
	}
	return rotate, func(ctx context.Context) error {
		var logged string
		for {
			select {
			case <-ctx.Done():
				return nil
			case <-wake:
			}
			if err := rotator.Follow(ctx); err != nil && ctx.Err() == nil && err.Error() != logged {
				logged = err.Error()
				n.logger.Warn("cannot take the next step in replacing the CA; retrying", "error", err)
			}
		}
	}
}
