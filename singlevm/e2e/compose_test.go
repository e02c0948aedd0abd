package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/bat/programs"
	"github.com/ciaocloud/ciao/bat/programs/programstest"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/registrytest"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/singlevm"
)

// Two projects of one Compose file run in one tenant on three nodes. Each has nginx from a registry
// with a password, a built application, a migration, and PostgreSQL as db: east in a mounted
// folder, and west in a named volume. A VM reaches both by name. They keep every row that Docker
// Compose would keep, through down, edits, run, restart, evacuations and down -v.
func TestMachineCompose(t *testing.T) {
	require.Slow(t)
	if require.RanOnOwnMachine(t) {
		return
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*commandLimit)
	defer cancel()
	registry := registrytest.Start(t)
	nginx := registry.PushArchive(t, "shop/nginx:1", programstest.Image(t, programs.Nginx).Archive)
	s := &shop{machine: newMachine(t), ctx: ctx, begun: time.Now()}
	s.must("setup", "--nodes", "3")
	s.blue = s.user(singlevm.OperatorName).ForTenant("blue")
	if said, err := exec.CommandContext(ctx, "docker", "load", "-i", programstest.Image(t, programs.PostgreSQL).Archive).CombinedOutput(); err != nil {
		t.Fatalf("docker load: %v: %s", err, said)
	}
	s.start(registrytest.Password, "create", "login", registry.Host, "--user", registrytest.User, "--password-stdin")(0)

	projects := []composeProject{
		s.project("east", "PORT=8081", "NGINX="+nginx.Reference, "DATA=./data"),
		s.project("west", "PORT=8082", "NGINX="+nginx.Reference),
	}
	for _, p := range projects {
		p.compose("up", "-d")
		p.compose("exec", "-T", "db", "psql", "-U", "postgres", "-c", "insert into notes values ('"+p.name+"')")
	}
	for _, p := range projects {
		p.shows("migrated " + p.name)
	}
	const names = `{{.Label "ciao.tenant-name"}} {{.Label "ciao.project-name"}} {{.Label "ciao.service-name"}}`
	if got := s.machine.run(exec.Command("docker", "ps", "--filter", "label=ciao.instance-name=east-db-1", "--format", names)); got.out != "blue east east-db\n" {
		t.Errorf("the engine's labels of east-db-1: %+v", got)
	}
	s.passed("up")

	// A second up only runs the migration again.
	before := regexp.MustCompile(`(east-migrate-1 \S+) 1`).ReplaceAllString(s.generations(), "$1 2")
	projects[0].compose("up", "-d")
	if after := s.generations(); after != before {
		t.Errorf("after a second up, the instances are\n%s\nwant\n%s", after, before)
	}

	for _, p := range projects {
		p.compose("down")
	}
	// The applications inherit the VOLUME of PostgreSQL's image, so they are only stopped.
	if left := s.ciao("list", "instances", "-f", "{{.name}} {{.state}}"); left != "east-app-1 stopped\nwest-app-1 stopped" {
		t.Errorf("down left the instances %q", left)
	}
	for _, p := range projects {
		p.compose("up", "-d")
		p.shows("migrated " + p.name)
	}
	s.passed("down and up")

	s.vmPrints(`echo "got $(wget -qO- http://east-proxy/cgi-bin/notes), $(wget -qO- http://west-proxy/cgi-bin/notes)."`, "got migrated east, migrated west.")
	east, west := projects[0], projects[1]
	east.edits()
	s.passed("edits, run and restart")
	rows := "MIGRATED EAST RUN SECOND."

	for number := 1; number <= 3; number++ {
		s.evacuating(number, func() {
			east.showsSoon(rows)
			west.showsSoon("migrated west")
		})
	}
	s.passed("evacuations")

	east.compose("down", "-v")
	west.shows("migrated west")
	west.compose("down", "-v")
	for _, p := range projects {
		p.compose("up", "-d")
	}
	east.shows(rows)
	west.shows("migrated")
	s.cleanup()
}

// edits changes each part of a running project.
func (p composeProject) edits() {
	p.Helper()
	// A one-off container reaches the database, and reads its statements from standard input.
	psql := []string{"run", "--rm", "--no-deps", "--entrypoint", "psql -v ON_ERROR_STOP=1 -qAt", "app"}
	if got := p.start("insert into notes values ('run') returning note", p.arguments(psql...)...)(0); got != "run" {
		p.Errorf("run printed %q", got)
	}
	p.start("select no_such_column", p.arguments(psql...)...)(3)
	// Another one has the volume of the running database.
	p.compose("run", "--rm", "--entrypoint", "test -s /var/lib/postgresql/data/postmaster.pid", "db")

	p.replace("migrations/notes.sql", "('migrated')", "('migrated'), ('second')")
	p.compose("run", "--rm", "migrate")
	p.shows("migrated east run second")

	p.replace("nginx.conf", "location / {", "location = /release { return 200 v2; }\n    location / {")
	p.compose("restart", "proxy", "db")
	if got, err := releaseAt(p.ctx, p.publishedBy(p.name+"-proxy"), time.Minute); err != nil || got != "v2" {
		p.Errorf("nginx answers %q, %v after its restart; want v2", got, err)
	}

	p.replace("app/notes", "string_agg(note, ' ' order by note <> 'migrated', note)", "upper(string_agg(note, ' ' order by note <> 'migrated', note)) || '.'")
	p.replace(".env", "PORT=", "ZONE=Europe/Dublin\nPORT=")
	p.compose("build")
	p.compose("up", "-d")
	p.shows("MIGRATED EAST RUN SECOND.")
}

func (p composeProject) replace(name, old, replacement string) {
	p.Helper()
	path := filepath.Join(p.directory, name)
	text, err := os.ReadFile(path)
	if err != nil || !strings.Contains(string(text), old) {
		p.Fatalf("%s does not have %q: %v", name, old, err)
	}
	require.NoError(p, os.WriteFile(path, []byte(strings.Replace(string(text), old, replacement, 1)), 0o644))
}

// evacuating runs a check while a node is evacuated. Instances with data stay there.
func (s *shop) evacuating(number int, check func()) {
	s.Helper()
	operator := s.user(singlevm.OperatorName)
	node, err := operator.EvacuateNode(s.ctx, s.hostname(number), false)
	require.NoError(s, err)
	s.poll("the proxies have left the node", func() error {
		for _, i := range slices.Concat(s.instances("east-proxy"), s.instances("west-proxy")) {
			if i.Node == node.ID || !i.Ready {
				return fmt.Errorf("%s is %s on node %s", i.Name, i.State, i.Node)
			}
		}
		return nil
	})
	check()
	_, err = operator.RestoreNode(s.ctx, node.ID)
	require.NoError(s, err)
}

// composeProject is a copy of testdata/compose with a .env file of its own.
type composeProject struct {
	*shop
	name, directory string
}

func (s *shop) project(name string, variables ...string) composeProject {
	s.Helper()
	directory := filepath.Join(s.TempDir(), name)
	require.NoError(s, os.CopyFS(directory, os.DirFS("testdata/compose")))
	require.NoError(s, os.WriteFile(filepath.Join(directory, ".env"), []byte(strings.Join(variables, "\n")), 0o600))
	return composeProject{s, name, directory}
}

func (p composeProject) compose(args ...string) {
	p.Helper()
	p.ciao(p.arguments(args...)...)
}

func (p composeProject) arguments(args ...string) []string {
	return append([]string{"compose", "-f", filepath.Join(p.directory, "compose.yaml")}, args...)
}

// shows compares the rows that the project's published port answers with. It does not retry,
// because up has waited.
func (p composeProject) shows(want string) {
	p.Helper()
	if err := p.compare(want, time.Minute); err != nil {
		p.Error(err)
	}
}

// showsSoon is shows for a project whose instances or gateway are moving.
func (p composeProject) showsSoon(want string) {
	p.Helper()
	p.poll(p.name+" has its rows", func() error { return p.compare(want, 5*time.Second) })
}

func (p composeProject) compare(want string, limit time.Duration) error {
	_, got, err := getHTTP(p.ctx, "http://"+p.publishedBy(p.name+"-proxy")+"/cgi-bin/notes", limit)
	if err != nil || strings.TrimSpace(got) != want {
		return fmt.Errorf("%s answers %q, %v; want %q", p.name, got, err, want)
	}
	return nil
}

// generations identifies every run of the tenant's instances.
func (s *shop) generations() string {
	s.Helper()
	return s.ciao("list", "instances", "-f", "{{.name}} {{.id}} {{.generation}}")
}

// vmPrints boots a VM that runs a command, and waits for a text on its console.
func (s *shop) vmPrints(command, want string) {
	s.Helper()
	_, err := s.blue.CreateWorkload(s.ctx, api.CreateWorkload{
		Name: "visitor", Kind: cluster.KindVM, Image: "tiny", CloudInit: "#cloud-config\nruncmd:\n- |\n  " + command + "\n",
	})
	require.NoError(s, err)
	vm, err := s.blue.CreateInstances(s.ctx, api.CreateInstances{Workload: "visitor", Name: "visitor", Count: 1})
	require.NoError(s, err)
	_, err = s.blue.Wait(s.ctx, vm, client.Active, nil)
	require.NoError(s, err)
	s.poll("the VM prints "+want, func() error {
		if console := s.ciao("logs", "visitor"); !strings.Contains(console, want) {
			return errors.New(console)
		}
		return nil
	})
}
