package bench

import (
	"testing"

	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/install"
	"github.com/ciaocloud/ciao/cluster/node/driver/container/localimage"
	"github.com/ciaocloud/ciao/internal/require"
)

// firstMachine is the test machine as `ciao init` sets it up. Unlike singlevm's cluster, it has no
// gateway that plays the physical network.
var firstMachine = install.Machine{Root: "/tmp/first"}

// underlay gives a test machine an unconnected network interface.
const underlay = `
[ ! -e /sys/class/net/lan0 ] || exit 0
ip link add lan0 type veth peer name cable
ip address add 10.77.0.1/24 dev lan0
ip link set cable up
ip link set lan0 up
ip route add default via 10.77.0.254
`

// prepareInit gives the test machine a network and the benchmarks' image.
func prepareInit(m *machine, e bare) {
	requireTestMachine(e.B)
	m.run("sh", "-ec", underlay)
	require.NoError(e, localimage.Busybox(e.Context(), e.engine, recipe.Image))
}

// init runs `ciao init` in the given cgroups, and returns the operator's client. The egress mode is
// given, because there is no DHCP server to ask.
func (m *machine) init(cgroups ...string) *client.Client {
	m.Helper()
	script := `for procs; do echo 0 >"$procs"; done; exec "$0" init --address 10.77.0.1 --external shared --root ` + firstMachine.Root
	m.run("sh", append([]string{"-ec", script, m.program("ciao")}, cgroups...)...)
	config, _ := firstMachine.Operator() // New reports what is missing
	operator, err := client.New(config)
	require.NoError(m, err)
	m.Cleanup(operator.Close)
	return operator
}

// newFirstMachine returns a tenant with one running container, on a machine that is set up with
// `ciao init` until the benchmark ends.
func newFirstMachine(b *testing.B, cgroups ...string) (*machine, *client.Client) {
	m := thisMachine(b)
	prepareInit(m, newBare(b))
	operator := m.init(cgroups...)
	b.Cleanup(func() { m.run(m.program("ciao"), "leave", "--force", "--root", firstMachine.Root) })
	_, err := operator.CreateWorkload(b.Context(), recipe)
	require.NoError(b, err)
	return m, m.tenant(b.Context(), operator, recipe.Name)
}
