package singlevm

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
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
)

// Two projects of one Compose file run in one tenant on three nodes. Each has nginx from a registry
// with a password, a built application, a migration, and PostgreSQL as db. Their data survives down
// and up, and a VM reaches both by name.
func TestMachineCompose(t *testing.T) {
	if require.RanOnOwnMachine(t) {
		return
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*commandLimit)
	defer cancel()
	registry := registrytest.Start(t)
	nginx := registry.PushArchive(t, "shop/nginx:1", programstest.Image(t, programs.Nginx).Archive)
	s := &shop{machine: newMachine(t), ctx: ctx, begun: time.Now()}
	s.must("setup", "--nodes", "3")
	s.blue = s.user(operatorName).ForTenant("blue")
	if said, err := exec.CommandContext(ctx, "docker", "load", "-i", programstest.Image(t, programs.PostgreSQL).Archive).CombinedOutput(); err != nil {
		t.Fatalf("docker load: %v: %s", err, said)
	}
	s.start(registrytest.Password, "create", "login", registry.Host, "--user", registrytest.User, "--password-stdin")(0)

	projects := []composeProject{s.project("east", "8081", nginx.Reference), s.project("west", "8082", nginx.Reference)}
	for _, p := range projects {
		p.compose("up", "-d")
		p.compose("exec", "-T", "db", "psql", "-U", "postgres", "-c", "insert into notes values ('"+p.name+"')")
	}
	for _, p := range projects {
		p.shows("migrated " + p.name)
	}
	s.passed("up")

	before := s.generations()
	projects[0].compose("up", "-d")
	if after := s.generations(); after != before {
		t.Errorf("a second up changed the instances from\n%s\nto\n%s", before, after)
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
	projects[0].compose("down", "-v")
	projects[1].shows("migrated west")
	s.cleanup()
}

// composeProject is a copy of testdata/compose with a .env file of its own.
type composeProject struct {
	*shop
	name, directory string
}

func (s *shop) project(name, port, nginx string) composeProject {
	s.Helper()
	directory := filepath.Join(s.TempDir(), name)
	require.NoError(s, os.CopyFS(directory, os.DirFS("testdata/compose")))
	require.NoError(s, os.WriteFile(filepath.Join(directory, ".env"), []byte("PORT="+port+"\nNGINX="+nginx+"\n"), 0o600))
	return composeProject{s, name, directory}
}

func (p composeProject) compose(args ...string) {
	p.Helper()
	p.ciao(append([]string{"compose", "-f", filepath.Join(p.directory, "compose.yaml")}, args...)...)
}

// shows compares the rows that the project's published port answers with. It does not retry,
// because up has waited.
func (p composeProject) shows(want string) {
	p.Helper()
	_, got, err := getHTTP(p.ctx, "http://"+p.publishedBy(p.name+"-proxy")+"/cgi-bin/notes", time.Minute)
	if err != nil || strings.TrimSpace(got) != want {
		p.Errorf("%s answers %q, %v; want %q", p.name, got, err, want)
	}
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
