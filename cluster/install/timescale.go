package install

import (
	"time"

	"github.com/ciaocloud/ciao/cluster/node/driver/vm"
)

// TimeScale is the factor for deadlines that suits this machine. An emulated processor is about ten
// times slower, but not everything with a deadline depends on it.
func TimeScale() float64 {
	if vm.Emulated() {
		return 5
	}
	return 1
}

// scaled is a deadline as it suits this machine.
func scaled(d time.Duration) time.Duration { return time.Duration(TimeScale() * float64(d)) }
