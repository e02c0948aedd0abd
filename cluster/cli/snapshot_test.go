package cli_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
)

const database = `name: shop
volumes: [{name: data, size_mib: 8}]
workloads:
- {name: db, kind: container, image: db, volumes: [{volume: data, target: /data}, {size_mib: 1, target: /log}]}
services:
- {name: db, workload: db, update: {stable: 0s}}
`

func TestSnapshotsAndRollbacks(t *testing.T) {
	parallel(t)
	a := apiservertest.NewCluster(t)
	become(t, a)
	show := func(noun, name, field string) string {
		return strings.TrimSpace(works(t, "show", noun, name, "-f", "{{."+field+"}}"))
	}
	day := func(volume string) string { return filepath.Join(a.Files(show("volume", volume, "id")), "day") }
	write := func(text string) {
		if err := os.WriteFile(day("data"), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	expect := func(volume, want string) {
		t.Helper()
		if got, err := os.ReadFile(day(volume)); string(got) != want {
			t.Fatalf("volume %s has %q (%v), want %q", volume, got, err, want)
		}
	}
	works(t, "create", "volume", "unused", "--size", "1MiB")
	refuses(t, 4, strings.Fields("create snapshot --volume unused"), "has no data")
	refuses(t, 2, strings.Fields("create snapshot x"), "--instance or --volume")
	works(t, "apply", "-f", file(t, database), "--wait")
	id := show("instance", "db-1", "id")
	write("monday")
	works(t, "create", "snapshot", "monday", "--instance", "db-1", "--wait")
	write("tuesday")

	r := decode[api.Restore](t, works(t, "rollback", "instance", "db-1", "--to", "monday", "--wait", "-o", "json"))
	expect("data", "monday")
	if show("instance", "db-1", "id") != id || show("instance", "db-1", "state") != "active" || show("service", "db", "revision") != "1" {
		t.Errorf("after the rollback: %s", works(t, "list", "instances"))
	}
	works(t, "rollback", "volume", "data", "--to", r.Kept, "--discard", "--wait")
	expect("data", "tuesday")

	refuses(t, 2, strings.Fields("create volume trial --from monday"), "--part", "data, db-1-log")
	works(t, "create", "volume", "trial", "--from", "monday", "--part", "/data", "--wait")
	expect("trial", "monday")
	works(t, "create", "instance", "--from", "monday", "--name", "copy", "--wait")
	expect("copy-data", "monday")
	refuses(t, 2, strings.Fields("create instance --from monday --instances 2"), "nothing else but a name")
	refuses(t, 2, strings.Fields("rollback volume trial --to monday"), "is not a copy of volume trial")
	refuses(t, 3, strings.Fields("rollback volume trial --to latest"), "has no snapshot or backup")
	works(t, "apply", "-f", file(t, "volumes: [{name: declared, from: monday, part: data}]"))
	a.Until("the declared volume is restored", func() bool { return show("volume", "declared", "state") == "available" })
	expect("declared", "monday")

	// Without its data on the node, a restore fails, and nothing starts.
	snapshotID := show("snapshot", "monday", "id")
	kept := filepath.Join(filepath.Dir(day("data")), "../../.snapshots", snapshotID)
	if err := os.Rename(kept, kept+".away"); err != nil {
		t.Fatal(err)
	}
	if s := ciao(t, "create", "instance", "--from", "monday", "--name", "late", "--wait"); s.code == 0 || !strings.Contains(s.err, "--retry") {
		t.Fatalf("a failed restore: %+v", s)
	}
	var advice string
	a.Until("the instance's reason names the remedy", func() bool {
		advice = regexp.MustCompile(`rollback volume \S+ --retry`).FindString(show("instance", "late", "reason"))
		return advice != ""
	})
	if got := show("volume", "late-data", "state") + " " + show("instance", "late", "state"); got != "restoring scheduled" {
		t.Errorf("the volume and the instance are %s", got)
	}
	refuses(t, 4, strings.Fields("delete snapshot monday"), "rollback instance late --retry")
	if err := os.Rename(kept+".away", kept); err != nil {
		t.Fatal(err)
	}
	works(t, strings.Fields(advice+" --wait")...)
	a.Until("the instance starts", func() bool { return show("instance", "late", "state") == "active" })
	expect("late-data", "monday")

	t.Run("another tenant", func(t *testing.T) {
		setenv(t, client.EnvClientCert, a.Tenant(apiservertest.Green))
		setenv(t, client.EnvAdminCert, "")
		works(t, "create", "volume", "data", "--size", "8MiB")
		for _, command := range []string{"show snapshot", "delete snapshot", "create volume --from", "create instance --from", "rollback volume data --to"} {
			refuses(t, 3, append(strings.Fields(command), snapshotID))
		}
		refuses(t, 3, []string{"show", "restore", r.ID})
		refuses(t, 3, []string{"create", "snapshot", "--instance", id})
	})
	works(t, "delete", "snapshot", "monday", r.Kept)
	a.Until("the snapshots are gone", func() bool { return works(t, "list", "snapshots", "-f", "{{.id}}") == "" })
	if _, err := os.Stat(kept); !os.IsNotExist(err) {
		t.Errorf("the node keeps the snapshot: %v", err)
	}
}

// The variable has the workload's value, so only the original's record can tell that it was given.
func TestCopyKeepsTheVariablesOfItsOriginal(t *testing.T) {
	parallel(t)
	become(t, apiservertest.NewCluster(t))
	works(t, "apply", "-f", file(t, "workloads: [{name: db, kind: container, image: db, environment: {MODE: hunter2}, volumes: [{size_mib: 1, target: /data}]}]"))
	works(t, typed("create instance db --name db --env MODE=hunter2 --wait")...)
	works(t, typed("create snapshot monday --instance db --wait")...)
	works(t, typed("create instance --from monday --name copy --wait")...)
	if shown := works(t, "show", "instance", "copy"); !strings.Contains(shown, "MODE") || strings.Contains(shown, "hunter2") {
		t.Errorf("want the variable's name without its value:\n%s", shown)
	}
}
