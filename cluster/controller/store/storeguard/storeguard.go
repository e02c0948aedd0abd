// Package storeguard is the control loop that warns the operator before the store is full.
package storeguard

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/status/attention"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// The warning is given when the store reaches warnPercent of its quota, and again only after it was
// below clearPercent. The gap is wider than the history that comes and goes between compactions.
const (
	warnPercent  = attention.StoreWarnPercent
	clearPercent = 60
	interval     = 10 * time.Second
)

// Run implements loop.Func. It does nothing if the store does not know its size.
func Run(ctx context.Context, env loop.Env) error {
	warned := false
	return loop.Follow(ctx, env, func(ctx context.Context) (time.Time, error) {
		if env.StoreSize == nil {
			return time.Time{}, nil
		}
		used, quota := env.StoreSize()
		high := plan(warned, used, quota)
		if high && !warned {
			if err := warn(ctx, env, used, quota); err != nil {
				return time.Time{}, err
			}
		}
		warned = high
		return time.Now().Add(interval), nil
	}, state.Tenants)
}

// plan reports whether the store counts as nearly full.
func plan(warned bool, used, quota int64) bool {
	percent := int64(warnPercent)
	if warned {
		percent = clearPercent
	}
	return quota > 0 && used*100 >= quota*percent
}

func warn(ctx context.Context, env loop.Env, used, quota int64) error {
	message := fmt.Sprintf("The cluster's store is nearly full: %s of %s are in use. `ciao list quotas --all TENANT` shows what a tenant stores",
		humanize.IBytes(uint64(used)), humanize.IBytes(uint64(quota)))
	if name := largest(env.Store.Latest()); name != "" {
		message += "; " + name + " has the most"
	}
	env.Logger.Warn("the store is nearly full", slog.Int64("used", used), slog.Int64("quota", quota))
	event := cluster.Event{Severity: cluster.Warning, Reason: "StoreNearlyFull", Message: message + "."}
	_, err := env.Store.Update(store.MakingRoom(ctx), func(tx store.Tx) error { return state.PutEvent(tx, event) })
	return err
}

// largest is the name of the tenant whose rows take the most bytes.
func largest(r store.Reader) (name string) {
	var most int64
	for tenant := range state.Tenants.All(r) {
		var size int64
		for _, noun := range state.Nouns() {
			if noun.Untyped().Name() != state.Images.Name() { // their contents are kept elsewhere
				size += noun.Stored(r, tenant.ID).Bytes
			}
		}
		if size > most {
			name, most = tenant.Name, size
		}
	}
	return name
}
