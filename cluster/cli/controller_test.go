package cli_test

import (
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/require"
)

// The test plays the leader's loop and the machines.
func TestControllerCommands(t *testing.T) {
	parallel(t)
	a := apiservertest.NewPromotable(t)
	become(t, a)
	refuses(t, 3, []string{"promote", "node", "second", "thrid"}, "did you mean third")
	refuses(t, 4, []string{"demote", "node", "first"}, "last controller")

	until := inBackground(t, "promote", "node", "second", "third")
	mentions(t, until("^third: first is restarting"), "CA's key")
	here := func(c *cluster.Controller) { c.Addresses.API = a.Address }
	for machine := range 3 {
		a.PutVoter(machine, here)
	}
	until("3 controllers vote")
	if all := decode[api.List[api.Controller]](t, works(t, "list", "controllers", "-o", "json")); len(all.Items) != 3 {
		t.Errorf("listed %+v", all)
	}
	mentions(t, works(t, "__completeNoDesc", "demote", "node", ""), "second\n")

	a.PutVoter(2, here, func(c *cluster.Controller) { c.Down = time.Now().Add(-time.Hour) })
	mentions(t, works(t, "show", "controller", "third"), "voter", "down")
	mentions(t, ciao(t, "status", "--admin").out, "controller", "third")
	until = inBackground(t, "demote", "node", "third")
	until("^third: ")
	a.Change(func(tx store.Tx) error { return state.Controllers.Delete(tx, apiservertest.Machines[2]) })
	until("warning: two controllers vote")
}

func TestLoginFilesNameAllControllers(t *testing.T) {
	a := apiservertest.NewPromotable(t)
	become(t, a)
	t.Chdir(t.TempDir())
	other := apiservertest.New(t).Address // of another CA, so never chosen
	a.PutVoter(0)
	a.PutVoter(1, func(c *cluster.Controller) { c.Addresses.API = other })
	works(t, "create", "certificate", "olga", "--operator")
	login, err := client.LoadLogin("olga.pem")
	require.NoError(t, err)
	if login.Controller != a.Address || login.Learned != a.Address+","+other {
		t.Errorf("the file has %q and %q", login.Controller, login.Learned)
	}
	nobody(t)
	works(t, "login", "olga.pem", "--controller", other+","+a.Address)
	if config, err := client.Lookup(client.Selection{}); err != nil || config.Learned != login.Learned {
		t.Errorf("the context has %+v, %v", config, err)
	}
}
