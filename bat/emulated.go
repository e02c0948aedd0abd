package bat

import (
	"slices"

	"github.com/ciaocloud/ciao/cluster/api"
)

// singlevm gives the label EmulatedLabel to nodes whose own processor is emulated, so that bat can
// allow for that from any machine.
const (
	EmulatedLabel      = "emulated"
	EmulatedWithKVM    = "with-kvm"
	EmulatedWithoutKVM = "without-kvm"
)

// emulatedScale multiplies test timeouts on emulated nodes. The daemons use a factor of 5, but
// tests need more time because two tests run in parallel on one CPU. On a slow host, starting 20
// containers can then take more than five minutes.
const emulatedScale = 15

// NodeTimeScale returns the minimum time scale that the cluster's nodes need.
func (c *Cluster) NodeTimeScale() float64 {
	if c.emulated(EmulatedWithKVM) || c.emulated(EmulatedWithoutKVM) {
		return emulatedScale
	}
	return 1
}

func (c *Cluster) emulated(how string) bool {
	return slices.ContainsFunc(c.nodes, func(n api.Node) bool { return n.Labels[EmulatedLabel] == how })
}
