package cli_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
)

func TestLogsOutliveTheirInstances(t *testing.T) {
	parallel(t)
	a := apiservertest.NewCluster(t)
	become(t, a)
	manifest := file(t, "name: small\nkind: container\nimage: busybox\n")
	works(t, "create", "workload", manifest)
	for _, name := range []string{"kept", "purged"} {
		works(t, "create", "instance", "small", "--name", name, "--wait")
	}
	cursor := " --cursor-file " + filepath.Join(t.TempDir(), "cursor")
	says(t, 0, "logs kept -o json", `^\{"time":"[^"]+","tenant":"blue","instance":"kept","instance_id":"[^"]+","message":"started"\}\n$`)
	says(t, 0, "logs --all --tail 0"+cursor, `^$`)
	works(t, "stop", "instance", "kept", "--wait")
	works(t, "delete", "instance", "kept", "--wait")
	works(t, "delete", "instance", "purged", "--purge", "--wait")
	says(t, 0, "logs --all --tail 0"+cursor, `^[^\n]*purged is no longer kept[^\n]*\nkept \| [^\n]*\n$`)
	says(t, 0, "logs --all"+cursor, `^$`)
	says(t, 3, "logs kept", `add --previous`)
	says(t, 0, "logs kept --previous", `^kept \| started\n`)
	says(t, 0, "logs --all --admin", `^blue/kept \| started\n`)
	says(t, 3, "logs purged --previous")
	says(t, 3, "logs project/shpo")
	says(t, 2, "logs kept"+cursor, `is for "all logs of tenant`)
	says(t, 2, "logs --all --cursor-file "+manifest, `not a cursor file`)

	until := inBackground(t, strings.Fields("logs --all --follow"+cursor)...)
	works(t, "create", "instance", "small", "--name", "later")
	if got := until("later"); got != "later | started\n" {
		t.Errorf("the follower has printed %q", got)
	}
	says(t, 4, "logs --all"+cursor, `another command`)
}
