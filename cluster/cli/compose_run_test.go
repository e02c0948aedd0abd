package cli_test

import (
	"bytes"
	"net/http"
	"os"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/internal/terminal"
)

func TestComposeRun(t *testing.T) {
	parallel(t)
	become(t, apiservertest.NewCluster(t))
	enterProject(t, "shop", composeShop)
	says(t, 2, "compose run -w srv web", `not an absolute path`)
	says(t, 0, "compose run --rm --no-deps web exit 0")
	says(t, 0, "list services -f {{.name}}", `^$`)

	var out, problems bytes.Buffer
	streams := terminal.Streams{In: strings.NewReader("rows"), Out: &out, Err: &problems}
	code := execute(t.Context(), t, strings.Fields("compose run --rm -T web exit 7"), streams)
	if code != 7 || out.String() != "rows" || !regexp.MustCompile(`(?s)migrate: completed\n.*exited with code 7\n$`).Match(problems.Bytes()) {
		t.Errorf("exit code %d, output %q, error output %q", code, &out, &problems)
	}
	says(t, 0, "list services -f {{.name}}", `^shop-db-main\nshop-migrate\n$`)
	says(t, 0, "compose run db_main exit 0") // beside the service that has the volume
	says(t, 1, "compose run tools --help", `simulated command`)
	says(t, 1, "compose run -d --rm tools --help", `simulated command`)
	says(t, 0, "list jobs -f {{.name}}", `^$`)

	says(t, 0, "compose run -d db_main", `(?m)^shop-db-main-run-\w+-1-1$`)
	require.NoError(t, os.WriteFile(inDirectory(t, "manifest.yaml"), []byte("name: shop\nvolumes: [{name: other, size_mib: 1}]\n"), 0o600))
	says(t, 0, "apply --prune -f "+inDirectory(t, "manifest.yaml")) // it lists no one-off container, and so prunes none
	says(t, 0, "compose up --force-recreate")
	says(t, 0, "compose down -v", `one-off container shop-db-main-run-\S+ still runs`)
	says(t, 0, "list volumes -f {{.name}}", `shop-data\n`)
	says(t, 0, "compose down -v --remove-orphans", `deleted one-off containers`, `deleted volumes: shop-data`)
}

func TestComposeRunDefeatsNoGuard(t *testing.T) {
	parallel(t)
	become(t, apiservertest.NewCluster(t))
	const text = `services:
  db: {image: db, volumes: ["data:/data"]}
  cache: {image: "simulated/volume:1", volumes: []}
volumes: {data: {}, two: {}}
`
	enterProject(t, "shop", text)
	says(t, 0, "compose up")
	rewrite(t, text, "volumes: []", `volumes: ["two:/data"]`)
	says(t, 4, "compose run cache exit 0", "nothing was changed.*finish `ciao compose up cache` first")
	rewrite(t, text, "data:/data", "two:/data")
	says(t, 4, "compose run db exit 0", `(?s)nothing was changed.*in place of shop-data`)
	rewrite(t, text)
	says(t, 0, "compose down")
	rewrite(t, text, `db: {image: db, volumes: ["data:`, `kv: {image: db, volumes: ["two:`)
	says(t, 4, "compose run kv exit 0", `(?s)nothing was changed.*if you have renamed that service`)
	says(t, 0, "compose run --force kv exit 0")
}

func TestComposePullUpdatesOnlyWhatHasChanged(t *testing.T) {
	parallel(t)
	a := apiservertest.NewCluster(t)
	become(t, a)
	var outdated atomic.Pointer[string] // the path of an instance's image
	outdated.Store(new(""))
	proxied(t, a, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if r.URL.Path == *outdated.Load() {
			w.Write([]byte(`{"digests": ["older"]}`))
			return
		}
		next.ServeHTTP(w, r)
	})
	enterProject(t, "shop", "services: {web: {image: web}, db: {image: db}, local: {image: local, pull_policy: never}}")
	says(t, 0, "compose pull web", `^web: pulling web\nweb: pulled`)
	says(t, 0, "compose up")
	says(t, 0, "compose pull", `db: up to date`, `local: skipped`, `web: up to date`)
	says(t, 0, "compose up", `db +unchanged`, `web +unchanged`)

	outdated.Store(new("/v1/instances/" + strings.TrimSpace(works(t, "show", "instance", "shop-web-1", "-f", "{{.id}}")) + "/image"))
	says(t, 0, "compose pull -q", `^$`)
	says(t, 0, "compose up", `db +unchanged`, `web +changed`)
	says(t, 0, "compose up", `web +unchanged`)
	says(t, 0, "compose build", `none of these services has a build`)

	says(t, 0, "compose down")
	says(t, 0, "compose pull")
	says(t, 0, "compose down --rmi all")
	says(t, 0, "list workloads -f {{.name}}", `^$`)
	says(t, 0, "list jobs -f {{.name}}", `^$`)
}
