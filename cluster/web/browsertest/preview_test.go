//go:build browser

package browsertest

import (
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestFormWithholdsSecretsAndOutlivesItsSession(t *testing.T) {
	t.Parallel()
	c, owner := withInstances(t, 1)
	olga := c.Serve(owner.Client.WithToken(c.Session("olga", cluster.RoleOwner, apiservertest.Blue)))
	tab := NewTab(t)
	tab.Open(olga.URL + "/t/blue/create/container")
	tab.Fill("[name=environment]", "PASSWORD=secret")
	tab.WaitText("environment: FILL-IN")

	require.NoError(t, owner.Client.DeleteUser(t.Context(), "olga"))
	tab.WaitText("your session has ended")
	tab.Wait("document.querySelector('[name=environment]').value === 'PASSWORD=secret'")
}
