package daemon

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/cluster/node/launcher"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp"
	"github.com/ciaocloud/ciao/ssntp/certs"
	"github.com/ciaocloud/ciao/ssntp/ssntptest"
)

// withoutTun is a node of the scheduler's cluster whose machine has not the device tun, and
// everything else that virtual machines take.
func (r *running) withoutTun() node {
	require.Root(r.t)
	require.Command(r.t, "runc", "tini-static", "qemu-system-x86_64", "qemu-img", "setpriv")
	n := node{Environment: Environment{Config: r.config, Version: "test"}, id: ssntp.NewID().String(), tun: filepath.Join(r.t.TempDir(), "tun")}
	n.taps = idle{}
	n.logger = Environment{Config: r.config, Log: &r.log}.logger()
	n.Config.Launcher.Directory = r.t.TempDir()
	return n
}

// idle is a network in which nothing is made.
type idle struct{}

func (idle) Apply(context.Context, network.Node) (network.NodeFacts, error) {
	return network.NodeFacts{Underlay: netip.MustParseAddr("192.0.2.7"), MTU: 1450}, nil
}
func (idle) Remove(context.Context) error { return nil }
func (idle) OpenTap(context.Context, string) (*os.File, error) {
	return nil, fmt.Errorf("%w: there is none", cluster.ErrUnavailable)
}
func (idle) Run(ctx context.Context) error {
	<-ctx.Done()
	return nil
}

// TestNodeWithoutTun comes up without virtual machines, and says why; one that is wanted learns
// that no node can run its kind.
func TestNodeWithoutTun(t *testing.T) {
	require.Docker(t)
	r := runTestScheduler(t)
	pair, err := r.authority.Issue(certs.Node(ssntp.NewID(), ssntp.RoleController))
	require.NoError(t, err)
	controller, log := r.agent(pair)
	log.Connected(t)
	n := r.withoutTun()
	r.launch(n)
	status, err := payload.Decode[payload.NodeStatus](log.Frame(t, ssntp.Ready).Payload)
	require.NoError(t, err)
	if slices.Sort(status.Kinds); !slices.Equal(status.Kinds, []cluster.Kind{cluster.KindContainer, cluster.KindProcess}) {
		t.Errorf("the node runs %v", status.Kinds)
	}
	if said := r.log.String(); !strings.Contains(said, "kind=vm") || !strings.Contains(said, "virtual machines need "+n.tun+" for their network; load the kernel module tun") {
		t.Errorf("the launcher does not say why it runs no virtual machines:\n%s", said)
	}

	request, err := payload.Encode(payload.Place{Requests: []payload.PlacementRequest{
		{Instance: uuid.NewString(), Generation: 1, Tenant: "t", Kind: cluster.KindVM, Role: cluster.Compute},
	}})
	require.NoError(t, err)
	require.NoError(t, controller.Send(t.Context(), ssntp.Frame{Operand: ssntp.Place, Payload: request}))
	failure, err := payload.Decode[payload.PlacementFailure](log.Frame(t, ssntp.PlacementFailure).Payload)
	require.NoError(t, err)
	if !strings.Contains(failure.Reason, "1 unable to run its kind") {
		t.Errorf("the instance waits because of %q", failure.Reason)
	}
}

// launch runs a node of the role agent until the test ends.
func (r *running) launch(n node) {
	settings := ssntp.ClientConfig{
		Addresses: []string{r.config.Scheduler.Listen}, Certificate: ssntptest.Source(r.issue().TLS()), Roots: r.authority.Pool(), Roles: ssntp.RoleAgent,
	}
	var err error
	n.link, err = launcher.NewLink(settings)
	require.NoError(r.t, err)
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- n.run(ctx, idle{}, ssntp.RoleAgent) }()
	r.t.Cleanup(func() { stop(); require.NoError(r.t, <-ended) })
}

// TestUnsupportedKind is refused where the cluster file names it.
func TestUnsupportedKind(t *testing.T) {
	n := runTestScheduler(t).withoutTun()
	n.Config.Launcher.Kinds = []string{"vm"}
	err := n.run(t.Context(), idle{}, ssntp.RoleAgent)
	want := "launcher.kinds in the cluster file has vm, which this node cannot run; fix that, or remove it from the list: " +
		"not found: virtual machines need " + n.tun + " for their network; load the kernel module tun"
	if !errors.Is(err, cluster.ErrNotFound) || err.Error() != want {
		t.Errorf("the launcher ends with %v\nwant %s", err, want)
	}
}
