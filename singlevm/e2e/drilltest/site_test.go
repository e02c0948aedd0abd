package drilltest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/singlevm/e2e/machinetest"
)

type server = machinetest.Server

// site is a cluster of three controllers with the Compose project, and its client.
type site struct {
	login string // the name of the certificate in owner.pem
	*drill
	members       []*server // the three machines in service
	servers       []*server // those, and one that is about to replace a member
	program       string    // what a machine installs now
	version       int       // of the application
	hasRepository bool
	client        *client
	stopClient    func()
}

var (
	isController = machinetest.Words("ciao", "run", "controller")
	isSingleton  = machinetest.Words(appProgram, "about")
	isDatabase   = machinetest.Words("postgres", "-c") // its children change their titles
)

func isApp(p machinetest.Process) bool { return p.Command() == "/"+appProgram }

func isReplica(p machinetest.Process) bool {
	return isApp(p) || strings.HasPrefix(p.Args[0], "nginx: master")
}

// build sets the site up with a program, as docs/guides/three-servers.md does.
func (s *site) build(ctx context.Context, program string) (err error) {
	if err := errors.Join(s.release(program), os.RemoveAll(filepath.Join(s.router.Directory(), ".env"))); err != nil {
		return err
	}
	if s.members, err = s.newServers(ctx, 3); err != nil {
		return err
	}
	first := s.members[0]
	found := []string{"init", "--external", "shared"}
	if s.nat {
		found = append(found, "--public-address", first.Address)
	}
	if s.encrypt {
		found = append(found, "--encrypt")
	}
	s.login = "owner-" + first.Name
	o := operation{steps: []step{
		s.command(first, found...),
		s.useCeph,
		func(ctx context.Context) error { return s.join(ctx, s.members[1], first) },
		func(ctx context.Context) error { return s.join(ctx, s.members[2], first) },
		s.command(first, "promote", "node", s.members[1].Name, s.members[2].Name),
		s.command(first, "create", "tenant", "shop"),
		s.command(first, ingressOn(s.members)...),
		s.command(first, asTenant("create", "domain", "shop.test")...),
		s.command(first, "create", "certificate", s.login, "--tenant", "shop"),
		func(context.Context) error {
			return os.Rename(filepath.Join(s.router.Directory(), s.login+".pem"), filepath.Join(s.router.Directory(), "owner.pem"))
		},
		s.command(first, asTenant("compose", "up")...),
	}}
	if err := o.run(ctx); err != nil {
		return err
	}
	s.version = 1
	s.client, s.stopClient = startClient(context.WithoutCancel(ctx), s.members)
	return within(ctx, time.Minute, func(ctx context.Context) error {
		_, err := request(ctx, first, http.MethodPost, "/schema")
		return err
	})
}

func (s *site) remove() (err error) {
	if s.stopClient != nil {
		s.stopClient()
	}
	for _, machine := range s.servers {
		err = errors.Join(err, machine.Remove())
	}
	return err
}

// release makes a copy of a program the one to install. A trailer distinguishes it from all earlier
// copies, so that ciao treats it as an upgrade.
func (s *site) release(program string) error {
	content, err := os.ReadFile(program)
	if err != nil {
		return err
	}
	s.program = filepath.Join(s.router.Directory(), fmt.Sprint("ciao-", time.Now().UnixNano()))
	return os.WriteFile(s.program, append(content, s.program...), 0o755)
}

// newServers boots machines that have ciao and the images, but belong to no cluster.
func (s *site) newServers(ctx context.Context, count int) (added []*server, err error) {
	for range count {
		machine, err := s.router.NewServer(ctx)
		if err != nil {
			return nil, err
		}
		machine.BehindNAT, added = s.nat, append(added, machine)
	}
	s.servers = slices.Concat(s.servers, added)
	errs := make([]error, count)
	var group sync.WaitGroup
	for i, machine := range added {
		group.Go(func() {
			if errs[i] = errors.Join(machine.Install(ctx, s.program), machine.Boot(ctx)); errs[i] == nil {
				_, errs[i] = machine.Shell(ctx, `for image; do docker load -qi "$image"; done; sync -f /var/lib`, s.images...)
			}
		})
	}
	group.Wait()
	return added, errors.Join(errs...)
}

func (s *site) join(ctx context.Context, machine, controller *server) error {
	token, err := controller.Run(ctx, "ciao", "create", "token", "--valid-for", "10m", "-f", "{{.token}}")
	if err != nil {
		return err
	}
	return s.command(machine, "join", controller.Address, strings.TrimSpace(token))(ctx)
}

func ingressOn(machines []*server) []string {
	words := []string{"update", "ingress"}
	for _, machine := range machines {
		words = append(words, "--node", machine.Name)
	}
	return words
}

func asTenant(words ...string) []string {
	return append([]string{"--admin", "--tenant", "shop"}, words...)
}

// ciao runs a command as root of a machine, and records it.
func (s *site) ciao(ctx context.Context, on *server, words ...string) (string, error) {
	began := time.Now()
	output, err := on.Run(ctx, append([]string{"ciao"}, words...)...)
	if err != nil {
		s.logf("after %s: %v\n%s", since(began), err, output)
	} else {
		s.logf("after %s: ciao %s on %s\n%s", since(began), strings.Join(words, " "), on, output)
	}
	return output, err
}

// status asks the first of some machines that answers, as the operator or as the tenant's owner.
func (s *site) status(ctx context.Context, machines []*server, operator bool) (status api.Status, err error) {
	for _, machine := range machines {
		words := []string{"ciao", "status", "--admin", "-o", "json"}
		if !operator {
			words = []string{"ciao", "status", "--controller", machine.Address, "--cert", "owner.pem", "--ca-cert", "/etc/ciao/pki/ca.pem", "-o", "json"}
		}
		limited, cancel := context.WithTimeout(ctx, 5*time.Second)
		output, failure := machine.Run(limited, words...) // it also fails if there are entries
		cancel()
		if json.Unmarshal([]byte(output), &status) == nil && status.Items != nil {
			return status, nil
		}
		err = errors.Join(err, fmt.Errorf("no status: %w", failure))
	}
	return status, err
}

// running returns the machines that run a kind of process.
func (s *site) running(kind func(machinetest.Process) bool) []*server {
	return slices.DeleteFunc(slices.Clone(s.servers), func(machine *server) bool { return len(machine.Find(kind)) == 0 })
}

// instance returns the name of a service's only instance.
func (s *site) instance(ctx context.Context, service string) (string, error) {
	name, err := s.members[0].Run(ctx, "ciao", "list", "instances", "--admin", "-f", `{{if eq .workload "shop-`+service+`"}}{{.name}}{{end}}`)
	return strings.TrimSpace(name), err
}

// findRoles returns the machines that lead, have the CNCI, and run the services with one instance.
func (s *site) findRoles(ctx context.Context) (map[string]*server, error) {
	leader, err := s.members[0].Run(ctx, "ciao", "list", "controllers", "-f", "{{if .leader}}{{.name}}{{end}}")
	if err != nil {
		return nil, err
	}
	roles := map[string]*server{}
	for role, on := range map[string][]*server{
		"leader":    slices.DeleteFunc(slices.Clone(s.members), func(m *server) bool { return m.Name != strings.TrimSpace(leader) }),
		"gateway":   s.running(isAgent),
		"database":  s.running(isDatabase),
		"singleton": s.running(isSingleton),
	} {
		if len(on) != 1 {
			return nil, fmt.Errorf("the role %s is on %v instead of one machine", role, on)
		}
		roles[role] = on[0]
	}
	return roles, nil
}

// describe returns what helps to understand a failure.
func (s *site) describe(ctx context.Context, through *server) string {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	text, err := through.Shell(ctx, `set +e; exec 2>&1
		ciao status --admin; ciao list controllers; ciao list nodes; ciao list cncis
		ciao list instances --admin -o wide; ciao list events --admin | tail -n 25`)
	if err != nil {
		text += err.Error() + "\n"
	}
	for _, machine := range s.servers {
		logs, _ := filepath.Glob(filepath.Join(machine.Logs, "*.log")) // the pattern is valid
		for _, name := range logs {
			content, _ := os.ReadFile(name) // an unreadable log has no tail
			lines := slices.DeleteFunc(strings.Split(string(content), "\n"), func(line string) bool {
				return !strings.Contains(line, "level=WARN") && !strings.Contains(line, "level=ERROR") || strings.Contains(line, `msg="etcd: `)
			})
			for _, line := range lines[max(0, len(lines)-4):] {
				text += fmt.Sprintf("%s/%s: %.300s\n", machine, filepath.Base(name), line)
			}
		}
	}
	return text
}

func without(machines []*server, unwanted ...*server) []*server {
	return slices.DeleteFunc(slices.Clone(machines), func(s *server) bool { return slices.Contains(unwanted, s) })
}

func since(t time.Time) time.Duration { return time.Since(t).Round(100 * time.Millisecond) }
