package cli_test

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"testing/fstest"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/stream"
	"github.com/ciaocloud/ciao/internal/terminal"
)

const composeShop = `services:
  web:
    image: web
    ports: ["8080:80"]
    secrets: [key]
    depends_on: {migrate: {condition: service_completed_successfully}}
  migrate: {image: web, command: exit 0 after 50ms, depends_on: [db_main]}
  db_main: {image: db, volumes: ["data:/data", /cache]}
  tools: {image: tools, profiles: [debug]}
volumes: {data: {}}
secrets: {key: {environment: SHOP_KEY}}
`

// enterProject changes to a new directory of that base name with a compose.yaml.
func enterProject(t *testing.T, name, text string) {
	t.Helper()
	directory := filepath.Join(t.TempDir(), name)
	if err := os.Mkdir(directory, 0o700); err != nil {
		t.Fatal(err)
	}
	chdir(t, directory)
	setenv(t, "SHOP_KEY", "one")
	rewrite(t, text)
}

// rewrite writes compose.yaml with replacements, which are pairs of old and new text.
func rewrite(t *testing.T, text string, pairs ...string) {
	t.Helper()
	if err := os.WriteFile(inDirectory(t, "compose.yaml"), []byte(strings.NewReplacer(pairs...).Replace(text)), 0o600); err != nil {
		t.Fatal(err)
	}
}

// says runs a command line, and matches patterns against its progress, followed by its result.
func says(t *testing.T, code int, line string, patterns ...string) {
	t.Helper()
	s := ciao(t, strings.Fields(line)...)
	if t.Logf("ciao %s\n%s%s", line, s.err, s.out); s.code != code {
		t.Fatalf("exit code %d, want %d", s.code, code)
	}
	for _, pattern := range patterns {
		if !regexp.MustCompile("(?s)" + pattern).MatchString(s.err + s.out) {
			t.Fatalf("it does not print %q", pattern)
		}
	}
}

func TestComposeRestartsDependents(t *testing.T) {
	parallel(t)
	become(t, apiservertest.NewCluster(t))
	const file = `services:
  db: {image: "db:1"}
  app: {image: app, depends_on: {db: {condition: service_started, restart: true}}}
  web: {image: web, depends_on: [app]}
`
	enterProject(t, "shop", file)
	says(t, 0, "compose up")
	says(t, 0, "compose restart db", `^db: restarting\napp: restarting\n((db|app): [^\n]*\n)*$`)
	says(t, 0, "compose restart --no-deps db", `^(db: [^\n]*\n)*$`)
	says(t, 0, "compose up", `app +unchanged`)
	rewrite(t, file, "db:1", "db:2")
	says(t, 0, "compose up", `db +changed.*app +changed.*web +unchanged`)
	says(t, 0, "compose rm -sf app")
	says(t, 0, "compose stop")
	says(t, 4, "compose start", `db: running\n.*web depends on app, which has no container`)
}

// start, restart and exec are usually typed without the -f and --env-file of up.
func TestComposeRestartKeepsTheDeployedPaths(t *testing.T) {
	parallel(t)
	become(t, apiservertest.NewCluster(t))
	enterProject(t, "shop", `{secrets: {key: {file: "./key.${STAGE}"}},
  services: {web: {image: web, secrets: [key], volumes: ["./conf.${STAGE}:/conf:ro"]}, other: {image: web}}}`)
	write := func(name, text string) {
		if err := os.WriteFile(inDirectory(t, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for name, text := range map[string]string{".env": "STAGE=dev", "prod.env": "STAGE=prod", "key.dev": "a", "key.prod": "b", "conf.dev": "c", "conf.prod": "d"} {
		write(name, text)
	}
	const prod = "compose --env-file prod.env "
	says(t, 0, prod+"up")
	says(t, 0, "compose exec -T web hello", `^hello\n$`)
	says(t, 0, "compose restart")
	says(t, 0, "compose up other")
	says(t, 0, "compose restart", `web keeps its read-only mounts and secrets`)
	says(t, 0, prod+"up", `web +unchanged`)

	write("conf.prod", "edited")
	says(t, 0, "compose -p shop exec -T web hello", "have not reached web.*`ciao compose -p shop restart web`")
	says(t, 0, "compose stop")
	says(t, 0, "compose start", `have not reached web`)
	says(t, 0, "compose restart")
	says(t, 0, prod+"up", `web +unchanged`)
}

func TestComposeScalesAfterItsMigration(t *testing.T) {
	parallel(t)
	become(t, apiservertest.NewCluster(t))
	enterProject(t, "shop", composeShop)
	says(t, 0, "compose up")
	says(t, 0, "compose up --scale web=2", `^(migrate: (starting|running)\n)*migrate: completed\n(web: [^\n]*\n)*SERVICE`, `migrate +started.*web +changed`)
}

func TestComposeLifecycle(t *testing.T) {
	parallel(t)
	a := apiservertest.NewCluster(t)
	become(t, a)
	var writes atomic.Int32
	proxied(t, a, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if r.Method != http.MethodGet && r.URL.Path != "/v1/plans" {
			writes.Add(1)
		}
		next.ServeHTTP(w, r)
	})
	enterProject(t, "shop", composeShop)
	says(t, 0, "compose up --dry-run", `secret +shop-key +missing`, `service +shop-web +missing`)
	if writes.Load() > 0 {
		t.Error("a dry run has written")
	}
	says(t, 0, "compose -f compose.yaml --profile debug up -d --wait", `web +created +running +\S+:8080->80/tcp\n`)
	writes.Store(0)
	says(t, 0, "compose up --remove-orphans", `migrate +started +completed`)
	says(t, 0, "apply -f "+inDirectory(t, "compose.yaml"), `web +unchanged`)
	if writes.Load() != 2 {
		t.Error("an up without changes has done more than run migrate again")
	}

	setenv(t, "SHOP_KEY", "two")
	says(t, 0, "compose stop db_main migrate", `^db_main: stopped\n$`)
	says(t, 0, "compose ps --services", `^tools\nweb\n$`)
	says(t, 4, "compose exec db_main true", `not running \(stopped\)`)
	says(t, 0, "compose up", `db_main +started`, `migrate +started`, `web +changed`)

	chdir(t, t.TempDir())
	says(t, 0, "compose -p shop restart migrate", `^migrate: restarting\n.*migrate: completed\n$`)
	says(t, 0, "compose -p shop exec -T web hello -p", `^hello -p\n$`)
	says(t, 3, "compose -p shop exec --index 2 web true", `no instance 2`)
	says(t, 3, "compose -p shop logs wob", `did you mean web`)
	says(t, 0, "compose port web 80 -p shop", `:8080\n$`)
	says(t, 0, "compose ls", `shop +ready +4 .*shop`)
	says(t, 0, "__completeNoDesc compose -p shop logs d", `^db_main\n`)
	says(t, 0, "compose -p shop down", `web: deleted.*db_main: deleted`, `kept secrets: shop-key;`, `kept volumes: shop-data, shop-db-main-1-cache;`)
	for _, noun := range []string{"services", "workloads"} {
		says(t, 0, "list "+noun+" -f {{.name}}", `^$`)
	}
	says(t, 0, "compose -p shop down -v", `deleted volumes: shop-data, shop-db-main-1-cache`)
	says(t, 0, "list secrets -f {{.name}}", `^$`)
}

func TestComposeDockerFlags(t *testing.T) {
	a := apiservertest.NewCluster(t)
	become(t, a)
	var old atomic.Bool
	proxied(t, a, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if old.Load() { // an older controller knows none of the new parameters
			r.URL.RawQuery = regexp.MustCompile(`\b(argv|user|directory|env)=`).ReplaceAllString(r.URL.RawQuery, "unknown=")
		}
		next.ServeHTTP(w, r)
	})
	const text = `services:
  web: {image: web, depends_on: [cache]}
  cache: {image: "simulated/volume:1", ports: ["6379:6379"]}
`
	enterProject(t, "shop", text)
	says(t, 0, "compose up --no-deps --pull always web")
	says(t, 0, "compose ps -a --services", `^web\n$`)
	says(t, 0, "compose up")
	says(t, 0, "compose up --no-deps web", `web +unchanged`)
	says(t, 0, "compose stop")
	says(t, 0, "compose up --no-deps web", `web +started`)
	says(t, 0, "compose ps --services", `^web\n$`)
	says(t, 0, "compose up --pull never")
	says(t, 0, "show workload shop-web -f {{.pull}}", `never`)

	cache := works(t, "show", "instance", "shop-cache-1", "-f", "{{.id}}")
	says(t, 0, "compose stop cache")
	says(t, 0, "compose up --pull always", `cache +(changed|started)`)
	says(t, 0, "show instance shop-cache-1 -f {{.id}}", cache)
	before := works(t, "show", "instance", "shop-web-1", "-f", "{{.id}}")
	says(t, 0, "compose up --pull always --no-deps web", `web +changed`)
	if works(t, "show", "instance", "shop-web-1", "-f", "{{.id}}") == before {
		t.Error("--pull always has not replaced the instance")
	}

	says(t, 0, "compose exec -e B=2,3 -e SHOP_KEY -w /srv/ -u app:7 web overrides", `^app:7 /srv \[B=2,3 SHOP_KEY=one\]\n$`)
	says(t, 2, "exec -w srv shop-web true", `not an absolute path`)
	says(t, 2, "exec -u a:b:c shop-web true", `not a user`)
	old.Store(true)
	says(t, 2, "compose exec -u app web true", `too old`)
	old.Store(false)

	says(t, 2, "compose down -t 1h", `at most 10m`)
	says(t, 0, "compose down -t 2", `^web: deleted\ncache: stopped and kept`)
	says(t, 0, "show workload shop-cache -f {{.stop_grace}}{{.ports}}", `^2s\[\]`)
}

func TestComposeSkipsInactiveProfiles(t *testing.T) {
	parallel(t)
	become(t, apiservertest.NewCluster(t))
	const text = `services:
  main: {image: web, ports: ["84"], volumes: ["both:/both", "own:/own", /cache]}
  extra: {image: web, profiles: [b], depends_on: [main], secrets: [key], volumes: ["both:/both", "data:/data", /cache]}
volumes: {both: {}, own: {}, data: {}}
secrets: {key: {environment: SHOP_KEY}}
`
	enterProject(t, "shop", text)
	says(t, 0, "compose --profile b up", `main +created +running +\S+->84/tcp`)
	says(t, 0, "compose --profile a stop", `^note: skipped .*: extra; .*--profile '\*' stop.*\nmain: stopped\n$`)
	says(t, 0, "compose ps --services", `^extra\n$`)
	rewrite(t, "services: [")
	says(t, 2, "compose down -v", `pass only -p`)
	rewrite(t, text)
	says(t, 0, "compose down -v", `^main: deleted\nnote: skipped .*: extra;`, `deleted volumes: shop-main-1-cache, shop-own\n`)
	says(t, 0, "compose --profile b up")
	says(t, 0, "compose --profile b down")
	says(t, 0, "compose down -v", `no active service uses: shop-data, shop-extra-1-cache;`, `deleted volumes: shop-both, shop-main-1-cache, shop-own\n`)
	says(t, 0, "list secrets -f {{.name}}", `^shop-key\n$`)
	says(t, 0, "compose -p shop down -v", `deleted volumes: shop-data, shop-extra-1-cache\n`)
}

func TestComposeQuotaCountsTheProjectAsRequested(t *testing.T) {
	parallel(t)
	a := apiservertest.NewCluster(t)
	become(t, a)
	a.Change(func(tx store.Tx) error {
		tenant, err := state.Tenants.Get(tx, apiservertest.Blue)
		tenant.Quota.Instances = 2
		return errors.Join(err, state.Tenants.Put(tx, tenant))
	})
	enterProject(t, "shop", "services: {a: {image: web}, b: {image: web, scale: 2}}")
	says(t, 6, "compose up", `the limit is 2, 0 are in use, and 3 more were requested`)
}

func TestComposeRecreatesNothingOverQuota(t *testing.T) {
	parallel(t)
	a := apiservertest.NewCluster(t)
	become(t, a)
	limit := func(instances cluster.Limit) {
		a.Change(func(tx store.Tx) error {
			tenant, err := state.Tenants.Get(tx, apiservertest.Blue)
			tenant.Quota.Instances = instances
			return errors.Join(err, state.Tenants.Put(tx, tenant))
		})
	}
	enterProject(t, "shop", "services: {a: {image: web}, b: {image: web, scale: 2}}")
	says(t, 0, "compose up", `a +created`)
	limit(2)
	says(t, 6, "compose up -V a", `nothing was changed.*recreating service "shop-a".*the limit is 2, 2 are in use, and 1 more`)
	says(t, 0, "compose up", `a +unchanged`)
	says(t, 0, "compose up --force-recreate a", `a +recreated`) // the successor takes its predecessor's share
	limit(3)
	says(t, 0, "compose up -V", `a +recreated`)
	a.Change(func(tx store.Tx) error {
		tenant, err := state.Tenants.Get(tx, apiservertest.Blue)
		tenant.Quota.InstanceMemoryMiB = 16
		return errors.Join(err, state.Tenants.Put(tx, tenant))
	})
	says(t, 6, "compose up -V a", `nothing was changed.*instance_memory_mib`)
}

func TestComposeFailures(t *testing.T) {
	parallel(t)
	become(t, apiservertest.NewCluster(t))
	enterProject(t, "shop", composeShop)
	rewrite(t, composeShop, "exit 0", "exit 3")
	says(t, 4, "compose up", `ciao: service migrate has failed: .*3.*still waiting for it: web`)
	says(t, 4, "compose up", `service migrate has failed`)
	says(t, 0, "show instance shop-migrate-1 -f {{.generation}}", `^2\n`)

	rewrite(t, composeShop, "exit 0 after 50ms", "exit 0 after 1h")
	says(t, 9, "compose up --wait-timeout 1ms", `timed out \(.*web: waiting for migrate`)
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	log := &strings.Builder{}
	if code := execute(ctx, t, []string{"compose", "up"}, terminal.Streams{Out: log, Err: io.MultiWriter(log, interrupter(interrupt))}); code != 130 || !strings.Contains(log.String(), "nothing is lost") {
		t.Errorf("after Ctrl-C: exit code %d, %s", code, log)
	}
	rewrite(t, composeShop)
	says(t, 0, "compose up", `web +started +running`)

	says(t, 4, "compose -p other up", `nothing was changed: .*compose.yaml:2.*port 8080`)
	says(t, 0, "list volumes --search other -f {{.name}}", `^$`)
	rewrite(t, "services: {app: {image: web, command: nonsense}}")
	says(t, 4, "compose -p other up", `service app could not start: .*nonsense`)
}

func TestComposeKeepsData(t *testing.T) {
	parallel(t)
	become(t, apiservertest.NewCluster(t))
	const text = `services:
  cache: {image: "simulated/volume:1", ports: ["6379:6379"], environment: [A=1], volumes: [/tmp/own, "outer:/outer"]}
volumes: {outer: {external: true, name: shop-outer}}
`
	enterProject(t, "shop", text)
	says(t, 3, "compose up", `ciao create volume shop-outer`)
	works(t, "create", "volume", "shop-outer", "--size", "1GiB")
	says(t, 0, "compose up")
	identity := func() string {
		return works(t, "show", "instance", "shop-cache-1", "-f", "{{.id}}") + works(t, "show", "volume", "shop-cache-1-tmp-own", "-f", "{{.id}}")
	}
	first := identity()
	says(t, 0, "compose down", `cache: stopped and kept`)
	says(t, 3, "compose port cache 6379", `publishes none`)
	says(t, 0, "compose up", `cache +started +running +\S+:6379`)
	says(t, 0, "compose up --force-recreate", `cache +recreated`)
	says(t, 4, "compose up --scale cache=0", "nothing was changed.*scaling cache from 1 to 0.*use --force")
	rewrite(t, text, "A=1", "A=2")
	says(t, 0, "compose up", `cache +changed`)
	if identity() != first {
		t.Fatal("the instance or its volume was replaced")
	}
	says(t, 0, "compose up -V cache", `cache +recreated`)
	for id := range strings.Lines(identity()) {
		if strings.Contains(first, id) {
			t.Errorf("-V has kept %s", id)
		}
	}
	says(t, 0, "compose down -v", `cache: deleted`)
	says(t, 0, "list volumes -f {{.name}}", `^shop-outer\n$`)
}

func TestComposeSwapsNoVolumeSilently(t *testing.T) {
	parallel(t)
	become(t, apiservertest.NewCluster(t))
	const text = `services: {db: {image: db, volumes: ["./data:/data"]}}`
	enterProject(t, "shop", text)
	says(t, 0, "compose up")
	rewrite(t, text, "./data", "./moved")
	for _, line := range []string{"compose up", "compose up --force-recreate"} {
		says(t, 4, line, `nothing was changed.*shop-mount-moved at /data, in place of shop-mount-data`)
	}
	says(t, 0, "compose up --force --dry-run", `db does not get volume shop-mount-data`)
	says(t, 0, "compose down")
	says(t, 4, "compose up", `shop-mount-moved at /data, in place of shop-mount-data`)
	rewrite(t, text, ":/data", ":/other")
	says(t, 4, "compose up", `no volume at /data, in place of shop-mount-data`)
	rewrite(t, text)
	says(t, 0, "compose up")
	rewrite(t, "services: {db: {image: db}}")
	says(t, 4, "compose up", `no volume at /data, in place of shop-mount-data`)
}

func TestComposeRefusesEveryKindOfSwap(t *testing.T) {
	parallel(t)
	become(t, apiservertest.NewCluster(t))
	const text = `services:
  db:
    image: db
    volumes: ["dd:/named", "dd:/deep/data", "./data:/folder", "/own", {type: volume, source: parts, target: /part, volume: {subpath: one}}]
volumes: {dd: {}, ee: {}, parts: {}}
`
	enterProject(t, "shop", text)
	says(t, 0, "compose up")
	for _, c := range [][3]string{
		{"dd:/named", "ee:/named", `shop-ee at /named, in place of shop-dd,`},
		{"dd:/named", "dd:/named/down", `no volume at /named, in place of shop-dd,`},
		{"dd:/named", "ee:/elsewhere", `no volume at /named, in place of shop-dd,`},
		{"dd:/deep/data", "dd:/deep", `shop-dd/data at /deep/data, in place of shop-dd,`},
		{"dd:/deep/data", "ee:/deep", `shop-ee/data at /deep/data, in place of shop-dd,`},
		{"dd:/named", "parts:/named", `shop-parts at /named, in place of shop-dd,`},
		{`"/own"`, `"/own", "parts:/named/in"`, `shop-parts at /named/in, in place of shop-dd/in,`},
		{"dd:/named", "/named", `anonymous volume at /named, in place of shop-dd,`},
		{`"/own"`, `"ee:/own"`, `shop-ee at /own, in place of shop-db-1-own,`},
		{"subpath: one", "subpath: two", `shop-parts/two at /part, in place of shop-parts/one,`},
		{", volume: {subpath: one}", "", `shop-parts at /part, in place of shop-parts/one,`},
		{"services:", "services:\n  tool: {image: tool, volumes: ['.:/src']}", `shop-mount/data at /folder, in place of shop-mount-data,`},
	} {
		rewrite(t, text, c[0], c[1])
		says(t, 4, "compose up", `nothing was changed.*`+c[2])
		says(t, 0, "compose up --force --dry-run", `db does not get volume`)
	}
}

func TestComposeHidesNoDataSilently(t *testing.T) {
	parallel(t)
	a := apiservertest.NewCluster(t)
	become(t, a)
	var gone atomic.Bool // the node has lost the container
	proxied(t, a, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if !strings.HasSuffix(r.URL.Path, "/copy-out") { // simulated containers have no files
			next.ServeHTTP(w, r)
		} else if conn, err := stream.Accept(w, r); err == nil {
			_ = stream.Serve(r.Context(), conn, func(context.Context, stream.Ends) (int, error) {
				if strings.HasPrefix(r.URL.Query().Get("path"), "/new") || gone.Load() {
					return 0, cluster.ErrNotFound
				}
				return 0, nil
			})
		}
	})
	const text = `services:
  cache: {image: "simulated/volume:1", volumes: [MOUNT]}
  other: {image: db, volumes: ["both:/both", "used:/used"]}
volumes: {plain: {}, both: {}, used: {}}
`
	enterProject(t, "shop", text)
	rewrite(t, text, "MOUNT", "")
	says(t, 0, "compose up")
	rewrite(t, text, "MOUNT", "", `, "used:/used"`, "")
	says(t, 0, "compose up --force")
	if err := os.CopyFS(inDirectory(t, "."), fstest.MapFS{"full/a": {}, "empty/.gitkeep": {}}); err != nil {
		t.Fatal(err)
	}
	for _, mount := range []string{
		`"./full:/data"`, `"both:/data"`, `"used:/data"`, `"plain:/data:ro"`, `{type: volume, source: plain, target: /data, volume: {subpath: a}}`,
	} {
		rewrite(t, text, "MOUNT", mount, `, "used:/used"`, "")
		says(t, 4, "compose up", `nothing was changed.*mount at /data may hide it.*use --force`)
		says(t, 0, "compose up --force --dry-run")
	}
	for _, mount := range []string{`"./empty:/data"`, `"plain:/data"`, "/data", `"./full:/new"`, `"both:/new"`} {
		rewrite(t, text, "MOUNT", mount)
		says(t, 0, "compose up --dry-run")
	}
	gone.Store(true)
	says(t, 4, "compose up", `mount at /new may hide it`)
	gone.Store(false)
	before := works(t, "show", "instance", "shop-cache-1", "-f", "{{.id}}")
	says(t, 0, "compose up", `cache +changed`)
	says(t, 0, "show instance shop-cache-1 -f {{.id}}", before)
	rewrite(t, text, "MOUNT", `"both:/new", "./full:/new/ro:ro"`) // a read-only folder is no data
	says(t, 0, "compose up", `cache +changed`)
	says(t, 0, "show instance shop-cache-1 -f {{.id}}", before)
}

func TestComposeVolumesOfOtherServices(t *testing.T) {
	parallel(t)
	become(t, apiservertest.NewCluster(t))
	const text = `services:
  db: {image: db, volumes: ["data:/data"]}
volumes: {data: {}}
`
	enterProject(t, "shop", text)
	var archive bytes.Buffer // as the manual brings a volume along from Docker
	if w := tar.NewWriter(&archive); errors.Join(w.AddFS(fstest.MapFS{"a": {}}), w.Close(), os.WriteFile(inDirectory(t, "data.tar"), archive.Bytes(), 0o600)) != nil {
		t.Fatal("no archive")
	}
	works(t, "create", "image", "old-data", inDirectory(t, "data.tar"))
	works(t, "create", "volume", "moved-data", "--image", "old-data", "--size", "1GiB")
	says(t, 0, "compose -p moved up")

	says(t, 0, "compose up")
	rewrite(t, text, "  db:", "  new:")
	says(t, 4, "compose up", `new needs volume shop-data, which db uses; .*up --remove-orphans`)
	says(t, 0, "compose up --remove-orphans")
	rewrite(t, text, "  db:", "  backup: {image: db, volumes: ['data:/data']}\n  new:")
	says(t, 4, "compose up backup", "run `ciao compose up backup new`")
	says(t, 0, "compose up backup new")
	says(t, 0, "compose down -v new", `^new: deleted\nkept volumes that other services use: shop-data\n$`)
}

func TestComposeKeepsWhatBecameExternal(t *testing.T) {
	parallel(t)
	become(t, apiservertest.NewCluster(t))
	const text = `services: {db: {image: db, secrets: [key], volumes: ["data:/data"]}}
volumes: {data: {}}
secrets: {key: {environment: SHOP_KEY}}
`
	enterProject(t, "shop", text)
	says(t, 0, "compose up")
	rewrite(t, text, "{}", "{external: true, name: shop_data}", "environment: SHOP_KEY", "external: true, name: shop-key")
	says(t, 0, "compose down -v")
	says(t, 0, "compose up")
	chdir(t, t.TempDir())
	says(t, 0, "compose -p shop down -v")
	says(t, 0, "list volumes -f {{.name}}", `^shop-data\n$`)
}

func TestComposeTouchesOnlyItsOwn(t *testing.T) {
	parallel(t)
	become(t, apiservertest.NewCluster(t))
	manifest := file(t, `name: shop
volumes: [{name: plain, size_mib: 1}]
workloads: [{name: plain, kind: container, image: plain}]
services: [{name: shop-plain, workload: plain, count: 0}]
`)
	works(t, "apply", "-f", manifest)
	const text = `services: {old: {image: web, ports: ["80:80"], scale: 0}}`
	enterProject(t, "shop", text)
	says(t, 0, "compose up")
	works(t, "apply", "--prune", "--force", "-f", manifest)
	says(t, 0, "list services -f {{.name}}", `shop-old\n`)
	rewrite(t, text, "old", "plain")
	says(t, 4, "compose up", `service shop-plain exists, and belongs to a manifest named shop`)
	rewrite(t, text, "old", "new")
	says(t, 4, "compose up", `not in its files: old;.*port 80`)
	says(t, 0, "compose up --remove-orphans", `old: deleted`)

	enterProject(t, "shop", text)
	says(t, 4, "compose up", `project shop was started from`)
	says(t, 4, "compose down -v", `project shop was started from`)
	says(t, 0, "compose -p shop down -v", `^new: deleted\n$`)
	says(t, 0, "list services -f {{.name}}", `^shop-plain\n$`)
	says(t, 0, "list volumes -f {{.name}}", `^plain\n$`)
}
