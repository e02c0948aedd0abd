//go:build browser

package browsertest

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/web/webtest"
	"github.com/ciaocloud/ciao/internal/require"
)

// An owner undoes a mistake with a snapshot, and then sets up backups. No page is reloaded.
func TestRollBackAndBackUp(t *testing.T) {
	t.Parallel()
	c, tab := webtest.New(t).Fill(), NewTab(t)
	owner := c.AsOwner(apiservertest.Blue)
	volume, err := owner.Client.Volume(t.Context(), "data")
	require.NoError(t, err)
	mistake := filepath.Join(c.Files(volume.ID), "mistake")
	const ready = `document.querySelector('#head .state')?.innerText === 'ready'`

	tab.Open(owner.URL + "/t/blue/instances/db")
	tab.Click("Data")
	tab.Click("Take a snapshot")
	tab.Fill("Name", "good")
	tab.WaitText("ciao create snapshot --instance db good")
	tab.Click("Take snapshot")
	tab.Wait(ready)
	require.NoError(t, os.WriteFile(mistake, nil, 0o644))
	tab.Click("Restore…")
	tab.WaitText("Roll back instance db to")
	tab.Click("Roll back instance")
	tab.WaitText("Restore from snapshot good")
	tab.Wait(ready)
	if _, err := os.Stat(mistake); err == nil {
		t.Error("the rollback has left a later file")
	}

	tab.Click("Backups")
	tab.Click("Repositories")
	tab.Click("Create repository")
	tab.Fill("Address", "s3:https://s3.example.com/shop")
	tab.Fill("Access key ID", "id")
	tab.Fill("Secret access key", "the-secret-access-key")
	tab.Fill("Schedule", "0 3 29 2 *")
	tab.Fill("Name", "offsite")
	tab.WaitText("ciao create repository offsite")
	tab.Click("Create repository")
	tab.WaitText("shown only once")
	tab.check("repository-password") // no link leads here, so TestEveryPage does not see it
	tab.Click("I have stored it")
	tab.Click("Back up now")
	tab.Wait(`document.querySelector('#run-1 .state')?.innerText === 'succeeded'`)
}
