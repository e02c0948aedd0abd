package cli_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestOneFileBack(t *testing.T) {
	parallel(t)
	a := apiservertest.NewCluster(t)
	become(t, a)
	works(t, "apply", "-f", file(t, database), "--wait")
	volume := a.Files(strings.TrimSpace(works(t, "show", "volume", "data", "-f", "{{.id}}")))
	for _, name := range []string{"day", "red\x1b[31m"} {
		require.NoError(t, os.WriteFile(filepath.Join(volume, name), []byte("monday"), 0o600))
	}
	id := strings.TrimSpace(works(t, "create", "snapshot", "monday", "--instance", "db-1", "--wait", "-f", "{{.id}}"))

	if got := works(t, "list", "files", "snapshot/monday", "-f", "{{.path}}"); got != "/data\n/log\n" {
		t.Errorf("the snapshot has %q", got)
	}
	if got := works(t, "list", "files", "snapshot/monday:/data"); !strings.Contains(got, "6 B") || strings.Contains(got, "\x1b") {
		t.Errorf("/data has %q", got)
	}
	if s := ciao(t, "list", "files", "snapshot/monday:/data", "--limit", "1"); !strings.Contains(s.err, "the first 1 of 2") {
		t.Errorf("with a limit: %+v", s)
	}
	saved := filepath.Join(t.TempDir(), "saved")
	works(t, "cp", "snapshot/monday:/data/day", saved)
	refuses(t, 3, []string{"cp", "snapshot/monday:/day", saved}, "it has only /data, /log")
	refuses(t, 3, []string{"cp", "snapshot/monday:/data/day", "absent:/"}, "absent")
	refuses(t, 2, []string{"cp", "snapshot/monday", saved}, "a path is empty")
	refuses(t, 2, []string{"cp", "snapshot/monday:/\xff", saved}, "copy its directory")
	refuses(t, 3, []string{"list", "files", "snapshot/monday:/data/night"}, "is not in this copy")
	refuses(t, 2, []string{"list", "files", "monday"}, "snapshot/NAME")
	if got, err := os.ReadFile(saved); string(got) != "monday" {
		t.Errorf("saved %q, %v", got, err)
	}
	for _, words := range []string{"copy-from-snapshot /data/day", "list-snapshot-files /data/night"} {
		a.Until("the audit log has "+words, func() bool { return strings.Contains(works(t, "list", "audit", "--search", words), "monday") })
	}

	setenv(t, client.EnvClientCert, a.Tenant(apiservertest.Green))
	setenv(t, client.EnvAdminCert, "")
	refuses(t, 3, []string{"cp", "snapshot/" + id + ":/data/day", saved})
}
