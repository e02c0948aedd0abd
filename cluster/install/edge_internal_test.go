package install

import (
	"fmt"
	"io"
	"net/netip"
	"os"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/edge"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestNewContactsRestartTheMemberDaemon(t *testing.T) {
	m := Member{t.TempDir()}
	sections := fmt.Sprintf("pki: {directory: %s}\nedge: {address: 192.0.2.1, directory: %s}\n", m.PKI().Directory, t.TempDir())
	settings, err := WriteClusterFile(m.ClusterFile(), webBase+sections)
	require.NoError(t, err)
	require.NoError(t, os.MkdirAll(m.PKI().Directory, 0o700))
	require.NoError(t, os.WriteFile(m.PKI().CAFile(), nil, 0o600))
	require.NoError(t, os.WriteFile(m.PKI().EdgeTenantFile(), nil, 0o600))
	identity := func(contacts ...netip.Addr) string {
		membership, err := edge.Create(settings.Edge.StateDirectory())
		require.NoError(t, err)
		membership.Contacts = contacts
		require.NoError(t, membership.Save(settings.Edge.StateDirectory()))
		daemons, err := m.edgeDaemons(m.ClusterFile())
		require.NoError(t, err)
		return daemons[0].Identity
	}
	if first, again, joined := identity(), identity(), identity(netip.MustParseAddr("192.0.2.2")); first != again || first == joined {
		t.Errorf("identities: %s, then %s, and with a contact %s", first, again, joined)
	}
}

func TestExitSavesTheOperatorsWorkloadsInTheTenantEdge(t *testing.T) {
	server := apiservertest.New(t)
	ctx, operator := t.Context(), server.Client(server.Operator())
	others, err := operator.Tenants(ctx)
	require.NoError(t, err)
	for _, other := range others {
		require.NoError(t, operator.DeleteTenant(ctx, other.ID))
	}
	tenant, err := operator.CreateTenant(ctx, api.CreateTenant{Name: edgeapi.Tenant})
	require.NoError(t, err)
	for _, want := range []bool{false, true} {
		if want {
			own := api.NewWorkload("own", cluster.Private, edgeapi.Container{Image: "nginx:1"}.Spec())
			_, err = server.Client(server.Tenant(tenant.ID)).CreateWorkload(ctx, own)
			require.NoError(t, err)
		}
		save := func(string, func(io.Writer) error) error { return nil }
		if backup, err := (Machine{Root: t.TempDir()}).saveStore(ctx, operator, "a", save, edgeapi.Tenant); err != nil || (backup != "") != want {
			t.Errorf("with a workload %t: %q, %v", want, backup, err)
		}
	}
}
