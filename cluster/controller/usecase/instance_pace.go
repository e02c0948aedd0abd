package usecase

import (
	"context"
	"time"

	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/internal/fair"
	"github.com/ciaocloud/ciao/internal/wait"
)

const (
	// Requests for at most this many instances never wait.
	unpacedCount = 16
	// timePerInstance lets a tenant request 10,000 instances a second, far more than can start.
	timePerInstance = 100 * time.Microsecond
	timePerRequest  = 5 * time.Millisecond
)

// pace rate-limits requests for many instances. Their checks and responses are large, so hundreds
// at once would leave no CPU for other users. Each holds one of two slots for a time that grows
// with its size. A tenant gets only one of them, so it cannot delay another tenant by itself.
type pace struct {
	slots    *fair.Slots
	throttle fair.Throttle // of all transactions that create or change what runs
}

func newPace() *pace { return &pace{slots: fair.NewSlots(2, 1)} }

// wait blocks until a tenant's request for count instances may proceed.
func (p *pace) wait(ctx context.Context, tenant string, count int) error {
	if count <= unpacedCount {
		return nil
	}
	release, err := p.slots.Acquire(ctx, tenant)
	if err != nil {
		return state.Classify(err)
	}
	time.AfterFunc(timePerRequest+time.Duration(count)*timePerInstance, release)
	return nil
}

// transact runs a transaction for a tenant or the operator, after any delay that the throttle
// imposes.
func (p *pace) transact(ctx context.Context, scope string, transaction func() error) error {
	p.throttle.Note(scope)
	if rest := p.throttle.Rest(scope); rest > 0 && wait.Sleep(ctx, rest) != nil {
		return state.Classify(ctx.Err())
	}
	defer p.throttle.Charge(scope, time.Now())
	return transaction()
}
