package cli_test

import (
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/internal/terminal"
)

func TestComposeStopKillAndDetach(t *testing.T) {
	parallel(t)
	become(t, apiservertest.NewCluster(t))
	enterProject(t, "shop", `services:
  web: {image: web}
  slow: {image: web, command: ignore stop, stop_grace_period: 10m, restart: always}
`)
	says(t, 0, "compose kill", `^No container to kill\n$`)
	says(t, 0, "compose up")
	says(t, 0, "compose exec -d -u app web hello", `^$`)
	says(t, 2, "compose exec -d -w srv web hello", `not an absolute path`)

	says(t, 2, "compose stop -t 1h", `at most 10m`)
	says(t, 0, "compose stop -t 0 slow", `^slow: stopped\n$`)
	says(t, 0, "compose ps --services --status exited", `^slow\n$`)
	says(t, 0, "compose ps --services --filter status=running", `^web\n$`)
	says(t, 0, "compose ps --services --status exited --status running", `^slow\nweb\n$`)
	says(t, 2, "compose ps --status up", `not a status`)
	says(t, 0, "compose up", `slow +started`)
	says(t, 0, "show service shop-slow -f {{.revision}}", `^1\n$`)

	says(t, 0, "compose restart -t 0 slow", `^slow: restarting\n.*slow: running\n$`)
	says(t, 0, "show service shop-slow -f {{.revision}}", `^1\n$`)

	says(t, 0, "compose kill slow", `^slow: killed\n$`)
	says(t, 0, "compose kill slow", `^No container to kill\n$`)
	says(t, 2, "compose kill -s NONE", `not a signal`)
	says(t, 3, "compose kill wob", `did you mean web`)
	says(t, 0, "compose kill -s HUP", `^web: signalled\n$`)
	says(t, 0, "wait instance shop-web-1 --for stopped")
	says(t, 0, "compose ps -a web", `exited \(129\)`)
}

func TestComposeRemove(t *testing.T) {
	parallel(t)
	become(t, apiservertest.NewCluster(t))
	enterProject(t, "shop", `services:
  web: {image: web, volumes: ["site:/www", /cache, "./data:/data"]}
  cache: {image: "simulated/volume:1"}
  once: {image: web, command: exit 0}
volumes: {site: {}}
`)
	says(t, 0, "compose up")
	says(t, 0, "compose rm -f web", `^No stopped containers\n$`)
	says(t, 0, "compose rm", `nothing is removed.*Going to remove shop-once-1 \[y/N\]`)
	var out, log strings.Builder
	code := execute(t.Context(), t, []string{"compose", "rm"}, terminal.Streams{In: strings.NewReader("y\n"), Out: &out, Err: &log})
	if code != 0 || log.String() != "once: deleted\n" {
		t.Errorf("after y: exit code %d, %s%s", code, &out, &log)
	}
	says(t, 0, "compose rm -f once", `^No stopped containers\n$`)
	says(t, 0, "compose rm -sf", `cache is kept.*rm -v cache`, `web: deleted`, `Going to remove shop-web-1\n$`)
	says(t, 0, "compose up", `cache +started`, `once +created`)
	says(t, 0, "compose rm -fsv", `cache: deleted`, `deleted volumes: shop-web-1-cache\n`)
	says(t, 0, "list volumes -f {{.name}}", `^shop-mount-data\nshop-site\n$`)
}

func TestComposeNoRecreate(t *testing.T) {
	parallel(t)
	become(t, apiservertest.NewCluster(t))
	const text = `services:
  web: {image: web, secrets: [key], environment: [A=1], depends_on: [db]}
  db: {image: db, volumes: ["data:/data"]}
volumes: {data: {}, other: {}}
secrets: {key: {environment: SHOP_KEY}}
`
	enterProject(t, "shop", text)
	says(t, 0, "compose up")
	says(t, 0, "compose stop db")
	setenv(t, "SHOP_KEY", "two")
	rewrite(t, text, "A=1", "A=2", "data:/data", "other:/data", "services:", "services:\n  new: {image: web, depends_on: [db]}")
	says(t, 2, "compose up --no-recreate --force-recreate", `cannot be combined`)
	says(t, 0, "compose up --no-recreate", `db +started`, `new +created`, `web +unchanged`)
	says(t, 0, "compose up --no-recreate --scale web=2", `db +unchanged`, `web +changed`)
	says(t, 0, "show service shop-web -f {{.revision}},{{.ready}}", `^1,2\n$`)
	says(t, 0, "list volumes -f {{.name}}", `^shop-data\n$`)
}

func TestComposeExitCodeFrom(t *testing.T) {
	parallel(t)
	become(t, apiservertest.NewCluster(t))
	const text = `services:
  db: {image: db}
  migrate: {image: web, command: exit 0}
  tests: {image: web, command: exit 7, depends_on: {db: {condition: service_started}, migrate: {condition: service_completed_successfully}}}
`
	enterProject(t, "shop", text)
	says(t, 2, "compose up -d --exit-code-from tests", `cannot be combined`)
	says(t, 2, "compose up --exit-code-from test", `no such service`)
	if s := ciao(t, "compose", "up", "--exit-code-from", "tests"); s.code != 7 ||
		!strings.Contains(s.out, "shop-tests-1") || !strings.Contains(s.err, "db: stopped") {
		t.Fatalf("%+v", s)
	}
	says(t, 0, "compose ps -a tests", `exited \(7\)`)
	says(t, 7, "compose wait migrate tests", `^shop-migrate-1 exited with code 0\nshop-tests-1 exited with code 7\n$`)
	says(t, 1, "compose wait db", `without an exit code`)
	for flags, want := range map[string]string{
		"--no-attach db --no-attach migrate": "shop-tests-1 ",
		"--attach tests --no-attach tests":   "",
	} {
		s := ciao(t, strings.Fields("compose up --abort-on-container-failure "+flags)...)
		others := slices.ContainsFunc(slices.Collect(strings.Lines(s.out)), func(line string) bool { return !strings.HasPrefix(line, want) })
		if s.code != 7 || others || (s.out == "") != (want == "") {
			t.Errorf("%s: %+v", flags, s)
		}
	}

	rewrite(t, text, "exit 7", "exit 0")
	says(t, 0, "compose up --abort-on-container-exit", `tests exited with code 0`)
	before := works(t, "show", "instance", "shop-tests-1", "-f", "{{.generation}}")
	says(t, 143, "compose up --exit-code-from db")
	if works(t, "show", "instance", "shop-tests-1", "-f", "{{.generation}}") == before {
		t.Error("the completed service has not run again")
	}
	says(t, 0, "compose up --exit-code-from tests tests") // the dependencies stay
	says(t, 0, "compose ps --services", `^db\n$`)

	rewrite(t, text, "exit 7", "exit 3") // a rollback would run the tests that passed
	says(t, 3, "compose up --exit-code-from tests")
}

func TestComposeRestartSendsMountedFiles(t *testing.T) {
	parallel(t)
	become(t, apiservertest.NewCluster(t))
	const text = `services:
  proxy: {image: web, environment: [A=1], volumes: ["./nginx.conf:/etc/nginx.conf"], secrets: [key]}
  site: {image: web, volumes: ["./html:/www:ro"]}
  tls: {image: web, secrets: [cert]}
secrets: {key: {environment: SHOP_KEY}, cert: {file: cert.pem}}
`
	enterProject(t, "shop", text)
	require.NoError(t, os.CopyFS(inDirectory(t, "."), fstest.MapFS{
		"nginx.conf": {Data: []byte("old")},
		"html/index": {Data: []byte("old")},
		"cert.pem":   {Data: []byte("old")},
	}))
	says(t, 0, "compose up")
	for _, name := range []string{"nginx.conf", "html/index", "cert.pem"} {
		require.NoError(t, os.WriteFile(inDirectory(t, name), []byte("edited"), 0o644))
	}
	rewrite(t, text, "A=1", "A=2")
	setenv(t, "SHOP_KEY", "two")
	says(t, 0, "compose restart proxy", `proxy: running\n$`)
	says(t, 0, "show workload shop-proxy -o json", `"content": *"edited"`, `"A": *"1"`)
	says(t, 0, "compose up --dry-run", `image +shop-mount-html +outdated`, `secret +shop-cert +outdated`, `secret +shop-key +outdated`)

	before := works(t, "show", "instance", "shop-site-1", "-f", "{{.id}}")
	says(t, 0, "compose restart site tls")
	says(t, 0, "show instance shop-site-1 -f {{.id}}", before) // it keeps its own files
	rewrite(t, text)
	setenv(t, "SHOP_KEY", "one")
	if plan := works(t, "compose", "up", "--dry-run"); strings.Contains(plan, "outdated") {
		t.Errorf("restart has not sent everything:\n%s", plan)
	}

	require.NoError(t, os.Remove(inDirectory(t, "cert.pem")))
	says(t, 0, "compose restart tls", `warning: no edits are sent.*cert.pem`)
}

func TestComposeNamesTheRemedyForALostVolume(t *testing.T) {
	parallel(t)
	a := apiservertest.NewCluster(t)
	become(t, a)
	enterProject(t, "shop", `services: {db: {image: db, volumes: ["data:/data"]}, web: {image: web}}
volumes: {data: {}}`)
	says(t, 0, "compose up")
	says(t, 0, "compose down")
	gone := cluster.Node{ID: "0b5c1f0e-7a52-4c52-9d5e-6f2f3c1d8a11", Hostname: "gone", State: cluster.NodeMissing}
	edit := func(change func(store.Tx, cluster.Volume) error) {
		a.Change(func(tx store.Tx) error {
			v, err := state.Volumes.Find(tx, apiservertest.Blue, "shop-data")
			v.Node = gone.ID
			return errors.Join(err, change(tx, v))
		})
	}
	edit(func(tx store.Tx, v cluster.Volume) error {
		return errors.Join(state.Nodes.Put(tx, gone), state.Volumes.Put(tx, v))
	})
	says(t, 4, "compose up", `nothing was changed.*volume shop-data is on node \S{1,35}, which does not answer.*evacuate --lost --restore`)
	edit(func(tx store.Tx, v cluster.Volume) error { return state.LoseVolume(tx, v, "gone") })
	says(t, 4, "compose up", "nothing was changed.*volume shop-data is lost.*it has no usable backup.*`ciao delete volume shop-data` and `ciao compose up`")
	says(t, 0, "compose up web")
}

func TestComposeExecNamesAMissingNode(t *testing.T) {
	parallel(t)
	a := apiservertest.NewCluster(t)
	become(t, a)
	enterProject(t, "shop", `services: {db: {image: db, x-ciao: {on_lost: wait}}}`)
	says(t, 0, "compose up")
	gone := cluster.Node{ID: "0b5c1f0e-7a52-4c52-9d5e-6f2f3c1d8a11", Hostname: "gone", State: cluster.NodeMissing}
	id := strings.TrimSpace(works(t, "show", "instance", "shop-db-1", "-f", "{{.id}}"))
	a.Change(func(tx store.Tx) error {
		i, err := state.Instances.Get(tx, id)
		i.Node, i.State = gone.ID, cluster.Missing
		return errors.Join(err, state.Nodes.Put(tx, gone), state.Instances.Put(tx, i))
	})
	says(t, 4, "compose exec db true", "service db cannot be reached.*when its node is back")
}

func TestComposeUpJudgesTheEditOfAStoppedService(t *testing.T) {
	parallel(t)
	become(t, apiservertest.NewCluster(t))
	const text = `services: {db: {image: "simulated/volume:1", environment: [A=1]}}`
	enterProject(t, "shop", text)
	says(t, 0, "compose up")
	says(t, 0, "compose stop")
	rewrite(t, text, "environment", "command: exit 127 after 50ms, environment")
	says(t, 4, "compose up", `service db has failed: .*127`)

	rewrite(t, text)
	says(t, 0, "compose up")
	says(t, 0, "compose stop")
	rewrite(t, text, "A=1", "A=2")
	says(t, 0, "compose up", `db +changed +running`)
}

func TestComposeRestartTouchesOnlyItsServices(t *testing.T) {
	parallel(t)
	become(t, apiservertest.NewCluster(t))
	const text = `services: {db: {image: db}, app: {image: web, depends_on: [db]}, old: {image: web}}`
	enterProject(t, "shop", text)
	says(t, 0, "compose up")
	rewrite(t, text, ", old: {image: web}", "")
	says(t, 0, "compose stop", "not in the files: old")
	says(t, 0, "compose restart app") // its dependency is stopped
	says(t, 0, "compose restart app")
	says(t, 0, "compose ps --services", `^(app\nold|old\napp)\n$`)
	says(t, 0, "show instance shop-app-1 -f {{.generation}}", `^3\n`)
}

func TestComposeSeesNoRenameInAServiceThatIsLeftOut(t *testing.T) {
	parallel(t)
	become(t, apiservertest.NewCluster(t))
	enterProject(t, "shop", `{services: {a: {image: db, volumes: ["one:/data"]}, b: {image: db, volumes: ["two:/data"]}}, volumes: {one: {}, two: {}}}`)
	says(t, 0, "compose up a")
	says(t, 0, "compose down")
	says(t, 0, "compose up b")
}

func TestComposeFlagsThatSelectServices(t *testing.T) {
	parallel(t)
	become(t, apiservertest.NewCluster(t))
	const text = `services:
  db: {image: db}
  web: {image: web, depends_on: [db], ports: ["80"]}
  old: {image: web}
`
	enterProject(t, "shop", text)
	says(t, 0, "compose config --images web", `^db\nweb\n$`)
	if s := ciao(t, "compose", "--progress", "quiet", "up"); s.code != 0 || strings.Contains(s.err, "web: ") {
		t.Fatalf("%+v", s)
	}
	says(t, 0, "compose up --always-recreate-deps web", `db +recreated`, `web +unchanged`)
	says(t, 0, "compose scale --dry-run web=3")
	says(t, 0, "compose scale web=2 old=2")
	says(t, 2, "compose scale web", `write SERVICE=COUNT`)
	says(t, 0, "compose images web", `ID\nshop-web-1 +web +web +simulated\nshop-web-2 [^\n]*\n$`)
	says(t, 0, "compose images -q", `^simulated\n$`)
	if works(t, "compose", "port", "--index", "1", "web", "80") == works(t, "compose", "port", "--index", "2", "web", "80") {
		t.Error("two instances have the same port")
	}
	says(t, 0, "compose logs --index 2 web", `^(shop-web-2 \| [^\n]*\n)+$`)
	says(t, 0, "compose logs --no-log-prefix -t db", `^(\d{4}-[^|\n]*\n)+$`)
	says(t, 0, "compose logs --until 2001-01-01", `^$`)
	says(t, 0, "compose ls -q --filter name=^sh", `^shop\n$`)
	says(t, 0, "compose ls -q --filter name=other", `^$`)
	says(t, 0, "compose -f compose.yaml version -f json", `^\{"version":"1.2.3"\}\n$`)

	rewrite(t, text, "  old: {image: web}\n", "")
	says(t, 0, "compose kill", `skipped services that are not in the files: old`)
	says(t, 0, "compose kill --remove-orphans", `^old: killed\n$`)
}
