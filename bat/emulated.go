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

// emulatedScale extends the time limits on emulated nodes. It is three times the daemons' own time
// scale, because two tests share one CPU there, and some hosts are much slower than others. On a
// 2 GHz host, 20 containers need over five minutes to start while the other test boots a VM.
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
