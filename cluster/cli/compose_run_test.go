package cli_test

import (
	"bytes"
	"io"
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

func TestComposeRunPublishes(t *testing.T) {
	parallel(t)
	become(t, apiservertest.NewCluster(t))
	enterProject(t, "shop", `services:
  web: {image: web, ports: ["8080:80"], depends_on: [db]}
  db: {image: db}
`)
	says(t, 0, "compose run --rm -p 8000:8000 web exit 0", `note: publishing [\d.]+:8000->8000/tcp\n`)
	says(t, 0, "compose -p shop run -dp9000:80 --publish 53:53/udp -p 81 web", `:9000->80/tcp`, `:53->53/udp`, `:\d+->81/tcp`)
	says(t, 4, "compose run -p 9000:80 web exit 0", `port 9000/tcp .* is forwarded to instance shop-web-run-`)
	says(t, 0, "compose run -P web exit 0", `:8080->80/tcp\n`)
	says(t, 0, "compose ls -q", `^shop\n$`)

	// Each of these names a project. After the service, -p belongs to the command.
	for _, line := range []string{"compose run -p one", "compose run -p 2f4e", "compose -p 3 run", "-p 4 compose run", "compose run --project-name 5"} {
		says(t, 0, line+" -p 8000:8000 web exit 0", `:8000->8000/tcp`)
	}
	says(t, 1, "compose run web -p 6", `simulated command`)
	says(t, 0, "compose ls -q", `^2f4e\n3\n4\n5\none\nshop\n$`)
}

func TestComposeRunTerminalAndQuiet(t *testing.T) {
	parallel(t)
	a := apiservertest.NewCluster(t)
	become(t, a)
	var tty atomic.Bool
	proxied(t, a, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if r.Method == http.MethodPost && strings.HasSuffix(r.URL.Path, "/runs") {
			body, _ := io.ReadAll(r.Body)
			tty.Store(bytes.Contains(body, []byte(`"tty":true`)))
			r.Body = io.NopCloser(bytes.NewReader(body))
		}
		next.ServeHTTP(w, r)
	})
	enterProject(t, "shop", "services: {web: {image: web, depends_on: [db]}, db: {image: db}}")
	says(t, 0, "compose run -q -p 8000:80 web exit 0", `^exited with code 0\n$`)
	for flags, want := range map[string]bool{"-d": false, "-dit": true, "-dtT": false, "-it": false} {
		if says(t, 0, "compose run "+flags+" web exit 0"); tty.Load() != want {
			t.Errorf("run %s without a terminal: tty is %t, want %t", flags, !want, want)
		}
	}
}

// TestComposeRefusesShortFlags covers the short flags of Docker Compose 5.5 that ciao lacks, and
// the positions and values that would otherwise mean something else than in Docker.
func TestComposeRefusesShortFlags(t *testing.T) {
	parallel(t)
	become(t, apiservertest.NewCluster(t))
	enterProject(t, "shop", `services:
  web: {image: web, depends_on: [db], networks: [default, back]}
  db: {image: db, networks: [back], volumes: ["data:/data"]}
networks: {back: {internal: true}}
volumes: {data: {}}
`)
	says(t, 0, "compose up db")
	state := func() string {
		return works(t, "list", "instances", "-f", "{{.id}} {{.state}}") + works(t, "list", "volumes", "-f", "{{.id}}")
	}
	before := state()
	for line, want := range map[string]string{
		"run -p 80000 web":           "put -p before run",
		"run -p 80:8O web":           "such as 8080:80",
		"run -p= web":                "such as 8080:80",
		"run --publish other web":    "such as 8080:80",
		"run -p 127.0.0.1:80:80 web": "`ciao port-forward INSTANCE 80`",
		"run -p 80:80 -p 80:81 web":  "remove one of the two",
		"run -P -p 80:80 web":        "either --service-ports or --publish",
		"run -v a:/b web":            "key volumes",
		"run -l a=b web":             "key x-ciao.labels",
		"-p 8000:8000 run web":       "use `ciao compose run -p 8000:8000 SERVICE`",
		"up -p 8000:8000":            "8000:8000 is a port",
		"up -t 1":                    "stop_grace_period",
		"restart -t 1 --pull":        "either --pull or --timeout",
		"up --attach web":            "`ciao compose logs -f`",
		"watch --prune=false":        "omit the flag",
		"--progress json up":         "plain, quiet",
		"-v":                         "`ciao compose version`",
		"-v down":                    "use `ciao compose down -v`",
		"-v rm -fs":                  "use `ciao compose rm -v`",
		"build -m 1g":                "`docker compose build`",
		"cp -a db:/data .":           "belong to the instance's user",
		"config -o out.yaml":         "> FILE",
	} {
		refuses(t, 2, strings.Fields("compose "+line), want)
	}
	refuses(t, 4, strings.Fields("compose run -p 5432:5432 db"), "only internal networks", "--service-ports")
	if after := state(); after != before {
		t.Errorf("the instances and volumes were:\n%s\nand are:\n%s", before, after)
	}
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
