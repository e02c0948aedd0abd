package cli_test

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/stream"
	"github.com/ciaocloud/ciao/internal/require"
)

// writeBoth writes one service as manifest.yaml of project m, and as compose.yaml of project c.
// Each mount is [VOLUME[/SUBPATH]:]TARGET[:ro], or tmpfs:TARGET.
func writeBoth(t *testing.T, service, mounts string) {
	t.Helper()
	var volumes, tmpfs, long []string
	for mount := range strings.FieldsSeq(mounts) {
		mount, readOnly := strings.CutSuffix(mount, ":ro")
		source, target, named := strings.Cut(mount, ":")
		name, subpath, _ := strings.Cut(source, "/")
		switch {
		case !named:
			volumes, long = append(volumes, fmt.Sprintf("{size_mib: 1, target: %s}", mount)), append(long, mount)
		case name == "tmpfs":
			tmpfs, long = append(tmpfs, fmt.Sprintf("{target: %s}", target)), append(long, fmt.Sprintf("{type: tmpfs, target: %s}", target))
		default:
			rest, option := fmt.Sprintf("target: %s, read_only: %t", target, readOnly), ""
			if subpath != "" {
				option = "subpath: " + subpath
			}
			volumes = append(volumes, fmt.Sprintf("{volume: m-%s, %s, %s}", name, rest, option))
			long = append(long, fmt.Sprintf("{type: volume, source: %s, %s, volume: {%s}}", name, rest, option))
		}
	}
	manifest := fmt.Sprintf(`name: m
volumes: [{name: m-a, size_mib: 1}, {name: m-b, size_mib: 1}, {name: m-new, size_mib: 1}]
workloads: [{name: m-%s, kind: container, image: db, volumes: [%s], tmpfs: [%s]}]
services: [{name: m-%[1]s, workload: m-%[1]s}]
`, service, strings.Join(volumes, ", "), strings.Join(tmpfs, ", "))
	if err := os.WriteFile(inDirectory(t, "manifest.yaml"), []byte(manifest), 0o600); err != nil {
		t.Fatal(err)
	}
	rewrite(t, fmt.Sprintf("services: {%s: {image: db, volumes: [%s]}}\nvolumes: {a: {}, b: {}, new: {}}\n", service, strings.Join(long, ", ")))
}

func TestMountEditsGetOneVerdict(t *testing.T) {
	require.Slow(t)
	parallel(t)
	a := apiservertest.NewCluster(t)
	become(t, a)
	proxied(t, a, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if !strings.HasSuffix(r.URL.Path, "/copy-out") { // simulated containers have no files
			next.ServeHTTP(w, r)
		} else if conn, err := stream.Accept(w, r); err == nil {
			_ = stream.Serve(r.Context(), conn, func(context.Context, stream.Ends) (int, error) {
				if strings.HasSuffix(r.URL.Query().Get("path"), "/absent") {
					return 0, cluster.ErrNotFound
				}
				return 0, nil
			})
		}
	})
	const before = "a:/data b/one:/part /own"
	enterProject(t, "c", "")
	writeBoth(t, "db", before)
	says(t, 0, "apply --wait -f "+inDirectory(t, "manifest.yaml"))
	says(t, 0, "compose up")

	edits := []struct {
		name, service, old, new string
		refusal                 string // with P for the project; empty if the edit is accepted
		running                 bool   // it is refused only while the service exists
	}{
		{name: "nothing"},
		{name: "add", old: "/own", new: "/own new:/more"},
		{name: "reorder", old: before, new: "/own b/one:/part a:/data"},
		{name: "read-only", old: "a:/data", new: "a:/data:ro"},
		{name: "nest an empty volume", old: "/own", new: "/own new:/data/in"},
		{name: "nest at a new path", old: "/own", new: "/own tmpfs:/data/absent"},
		{name: "cover files", old: "/own", new: "/own tmpfs:/data/absent tmpfs:/data/in",
			refusal: "a temporary mount at /data/in, in place of P-a/in,", running: true},
		{name: "swap for a new volume", old: "a:", new: "new:", refusal: "P-new at /data, in place of P-a,"},
		{name: "swap for tmpfs", old: "a:", new: "tmpfs:", refusal: "a temporary mount at /data, in place of P-a,"},
		{name: "exchange", old: "a:/data b/one:/part", new: "b:/data a:/part", refusal: "P-b at /data, in place of P-a,"},
		{name: "drop", old: "a:/data", refusal: "no volume at /data, in place of P-a,"},
		{name: "drop all", old: before, refusal: "no volume at /data, in place of P-a,"},
		{name: "drop anonymous", old: "/own", refusal: "no volume at /own, in place of P-db-1-own,"},
		{name: "move", old: ":/data", new: ":/other", refusal: "no volume at /data, in place of P-a,"},
		{name: "move down", old: ":/data", new: ":/data/down", refusal: "no volume at /data, in place of P-a,"},
		{name: "subpath", old: "b/one", new: "b/two", refusal: "P-b/two at /part, in place of P-b/one,"},
		{name: "make anonymous", old: "a:/data", new: "/data", refusal: "an anonymous volume at /data, in place of P-a,"},
		{name: "name", old: "/own", new: "new:/own", refusal: "P-new at /own, in place of P-db-1-own,"},
		{name: "move anonymous", old: "/own", new: "/mine", refusal: "the new volume P-db-1-mine in place of P-db-1-own,"},
		{name: "rename", service: "pg", refusal: "the new volume P-pg-1-own in place of P-db-1-own, which has the data of service P-db;"},
		{name: "rename and drop", service: "pg", old: "/own", refusal: "no volume in place of P-db-1-own,", running: true},
		{name: "rename and swap", service: "pg", old: before, new: "new:/data", refusal: "the new volume P-new in place of P-a,"},
	}
	check := func(deleted bool) {
		for _, e := range edits {
			t.Logf("%s, deleted: %t", e.name, deleted)
			writeBoth(t, cmp.Or(e.service, "db"), strings.Replace(before, e.old, e.new, 1))
			for project, line := range map[string]string{"m": "apply --prune --dry-run -f " + inDirectory(t, "manifest.yaml"), "c": "compose up --remove-orphans --dry-run"} {
				if e.refusal == "" || e.running && deleted {
					says(t, 0, line)
					continue
				}
				says(t, 4, line, `nothing was changed.*`+strings.ReplaceAll(e.refusal, "P", project)+`.*--force`)
				says(t, 0, line+" --force", `does not get volume`)
			}
		}
	}
	check(false)

	writeBoth(t, "pg", "/own")
	says(t, 4, "apply -f "+inDirectory(t, "manifest.yaml"), `the data of service m-db`) // although that one stays
	says(t, 4, "compose up", `the data of service c-db`)
	writeBoth(t, "db", before)
	says(t, 0, "delete service m-db --wait")
	says(t, 0, "compose down")
	check(true)

	writeBoth(t, "db", "new:/data")
	for _, line := range []string{"apply --wait -f " + inDirectory(t, "manifest.yaml"), "compose up"} {
		says(t, 0, line+" --force")
		says(t, 0, line)
	}
	says(t, 0, "compose down")
	says(t, 0, "compose up") // --force has settled it
	says(t, 0, "list volumes -f {{.name}}", `c-a\n`, `m-a\n`, `m-db-1-own\n`)
}

func TestForceDiscardsNothingUnannounced(t *testing.T) {
	parallel(t)
	become(t, apiservertest.NewCluster(t))
	const text = `services:
  db: {image: "simulated/volume:1", volumes: ["logs:/logs"]}
  old: {image: app, volumes: ["data:/b"]}
volumes: {logs: {}, data: {}, new: {}}
`
	enterProject(t, "shop", text)
	says(t, 0, "compose up")
	const discard = `this data is discarded: the VOLUME data of shop-db-1`
	rewrite(t, text, `["logs:/logs"]`, `["logs:/logs2"], scale: 0`, "old:", "renamed:", "data:/b", "new:/b")
	says(t, 4, "compose up", `no volume at /logs.*`+discard, `if you have renamed that service`)
	says(t, 0, "compose up --force --dry-run", discard)

	rewrite(t, text, `db: {image: "simulated/volume:1", volumes: ["logs:/logs"]}`, "", "old:", "renamed:")
	says(t, 0, "compose up --remove-orphans --force --dry-run", `discarded: the VOLUME data of instance shop-db-1`)
	rewrite(t, text, "old:", "renamed:")
	says(t, 0, "compose up --remove-orphans --dry-run")
}
