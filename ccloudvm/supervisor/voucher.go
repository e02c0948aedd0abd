package supervisor

import (
	"context"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/state"
)

// A question costs QEMU a millisecond, because it reads byte by byte: too much for a list of many
// machines. So a supervisor holds a lock while it knows that its guest runs, and a list asks only
// the others. Unlike a note, a lock goes with its holder, and can be given up on a full disk.

// vouchEvery is how long a list may overlook a QEMU that hangs although nobody has stopped it.
const vouchEvery = 10 * time.Second

// voucher is that lock.
type voucher struct {
	path string
	held *state.Lock
}

// renew asks QEMU, and does not vouch for it meanwhile. It returns the answer, if any.
func (v *voucher) renew(ctx context.Context, monitor *qemu.Monitor) qemu.Status {
	v.withdraw()
	status, err := monitor.Status(ctx)
	if err == nil && status == qemu.Running {
		v.held, _ = state.Acquire(v.path, "") // without it, lists ask for themselves
	}
	return status
}

func (v *voucher) withdraw() {
	if v.held != nil {
		v.held.Release()
		v.held = nil
	}
}
