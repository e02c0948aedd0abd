package state

import (
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// CrashMemory is how long an instance must run without a crash until its earlier ones are
// forgotten.
const CrashMemory = time.Hour

// NoteCrash records that an instance has crashed. A crash after a steady run begins a new bout.
func NoteCrash(i *cluster.Instance, afterSteadyRun bool, now time.Time) {
	c := &i.Crashed
	if now.Sub(c.Last) > CrashMemory {
		c.Bouts, c.First = 0, now
	}
	if c.Last = now; afterSteadyRun || c.Bouts == 0 {
		c.Bouts++
	}
}

// ForgetCrashes clears an instance's record of crashes.
func ForgetCrashes(i *cluster.Instance) { i.Crashed = cluster.Instance{}.Crashed }
