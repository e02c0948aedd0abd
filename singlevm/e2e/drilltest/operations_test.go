package drilltest

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/ciaocloud/ciao/singlevm/e2e/machinetest"
)

type step = func(context.Context) error

// operation is what the owner does in a round, by the manual. After a failure, the owner repeats
// the step that has failed.
type operation struct {
	title  string
	steps  []step
	verify step // checks its effect without asking ciao, once it has succeeded and the fault is over
	finish step // optionally returns the cluster to three machines in service

	interrupts     bool // it may restart a service that has one instance
	pausesDatabase bool
}

// operations prepare an operation while the cluster is still healthy.
var operations = map[string]func(context.Context, *round) (*operation, error){
	"update": update, "backup": backup, "move": move, "evacuate": evacuate, "replace": replace, "upgrade": upgrade, "rotate": rotate,
}

// run continues with the first step that has not succeeded.
func (o *operation) run(ctx context.Context) error {
	for ; len(o.steps) > 0; o.steps = o.steps[1:] {
		if err := o.steps[0](ctx); err != nil {
			return err
		}
	}
	return nil
}

// command is a step that runs ciao on a machine.
func (s *site) command(on *server, words ...string) step {
	return func(ctx context.Context) error {
		_, err := s.ciao(ctx, on, words...)
		return err
	}
}

func update(_ context.Context, r *round) (*operation, error) {
	r.version++
	version := strconv.Itoa(r.version)
	return &operation{
		title: "update to version " + version,
		steps: []step{r.command(r.console, asTenant("compose", "up")...)},
		verify: func(ctx context.Context) error {
			for _, s := range r.members {
				if old := s.Find(func(p machinetest.Process) bool { return isApp(p) && !machinetest.Marked("APP_VERSION", version)(p) }); len(old) > 0 {
					return fmt.Errorf("%s still runs an older version", s)
				}
			}
			got, err := request(ctx, r.console, http.MethodGet, "/version")
			if err == nil && got != version {
				err = fmt.Errorf("the site serves version %s", got)
			}
			return err
		},
	}, os.WriteFile(filepath.Join(r.router.Directory(), ".env"), []byte("VERSION="+version+"\n"), 0o644)
}

// backup must save a file that was written just before. TestMachinePgbench checks that PostgreSQL
// recovers from such copies.
func backup(ctx context.Context, r *round) (*operation, error) {
	const file = "/var/lib/postgresql/data/marker"
	marker := fmt.Sprint(r.random.Uint64())
	if !r.hasRepository {
		err := r.command(r.console, asTenant("create", "repository", "vault", filepath.Join(r.router.Directory(), "vault-"+marker),
			"--password-file", "vault.key", "--schedule", "0 0 29 2 *")...)(ctx)
		if err != nil {
			return nil, err
		}
		r.hasRepository = true
	}
	return &operation{
		title: "backup", pausesDatabase: true,
		steps: []step{r.command(r.console, asTenant("backup", "--wait")...)},
		verify: func(ctx context.Context) error {
			list, err := r.ciao(ctx, r.console, asTenant("list", "backups", "-f", "{{.state}} {{.subject_name}} {{.created}} {{.name}}")...)
			if err != nil {
				return err
			}
			ready := slices.DeleteFunc(strings.Split(list, "\n"), func(line string) bool { return !strings.HasPrefix(line, "ready shop-db-") })
			if len(ready) == 0 {
				return fmt.Errorf("the database has no backup:\n%s", list)
			}
			newest := slices.MaxFunc(ready, func(a, b string) int { return strings.Compare(strings.Fields(a)[2], strings.Fields(b)[2]) })
			if err := r.command(r.console, asTenant("cp", "backup/"+newest[strings.LastIndex(newest, " ")+1:]+":"+file, "marker")...)(ctx); err != nil {
				return err
			}
			got, err := os.ReadFile(filepath.Join(r.router.Directory(), "marker"))
			if err == nil && strings.TrimSpace(string(got)) != marker {
				err = errors.New("the newest backup is older than the command")
			}
			return err
		},
	}, r.command(r.console, asTenant("compose", "exec", "db", "sh", "-c", "echo "+marker+" >"+file+"; sync "+file)...)(ctx)
}

// vacated is a step that must not succeed while PostgreSQL still runs on a machine.
func (r *round) vacated(from *server, command step) step {
	return func(ctx context.Context) error {
		err := command(ctx)
		if err == nil && len(from.Find(isDatabase)) > 0 {
			r.failf("operation", "it reports success, but PostgreSQL still runs on %s", from)
		}
		return err
	}
}

func move(ctx context.Context, r *round) (*operation, error) {
	from := r.roles["database"]
	to := r.choose(without(r.members, from))
	name, err := r.instance(ctx, "db")
	arrived := func(context.Context) error {
		if on := r.running(isDatabase); !slices.Equal(on, []*server{to}) {
			return fmt.Errorf("PostgreSQL runs on %v instead of %s", on, to)
		}
		return nil
	}
	return &operation{
		title: fmt.Sprintf("move from %s to %s", from, to), interrupts: true, verify: arrived,
		steps: []step{r.vacated(from, func(ctx context.Context) error {
			if arrived(ctx) == nil { // a move continues when its command loses the connection
				return nil
			}
			return r.command(r.console, asTenant("move", name, "--to", to.Name, "--wait")...)(ctx)
		})},
	}, err
}

func evacuate(_ context.Context, r *round) (*operation, error) {
	node := r.choose([]*server{r.victims[0], r.roles["database"]})
	return &operation{
		title: "evacuation of " + node.Name, interrupts: true,
		steps:  []step{r.vacated(node, r.command(r.console, "evacuate", node.Name, "--with-data", "--wait"))},
		verify: func(context.Context) error { return isEmpty(node) },
		finish: r.command(r.console, "uncordon", node.Name),
	}, nil
}

func isEmpty(s *server) error {
	if left := s.Find(func(p machinetest.Process) bool { return isReplica(p) || isSingleton(p) || isDatabase(p) }); len(left) > 0 {
		return fmt.Errorf("%s still runs %s", s, left[0].Command())
	}
	return nil
}

// replace exchanges a machine that still runs for a new one, as in docs/operate/controllers.md.
// The steps for a dead machine would lose rows by design, and TestMachineGuides follows those.
func replace(ctx context.Context, r *round) (*operation, error) {
	old := r.choose(without(r.members, r.console))
	added, err := r.newServers(ctx, 1)
	if err != nil {
		return nil, err
	}
	fresh, staying := added[0], without(r.members, old)
	members := append(slices.Clone(staying), fresh)
	return &operation{
		title: fmt.Sprintf("replacement of %s by %s", old, fresh), interrupts: true,
		steps: []step{
			func(ctx context.Context) error { return r.join(ctx, fresh, r.console) },
			r.command(r.console, "promote", "node", fresh.Name),
			func(ctx context.Context) error {
				r.client.point(staying)
				err := r.command(r.console, ingressOn(members)...)(ctx)
				if err == nil {
					r.client.point(members)
				}
				return err
			},
			r.vacated(old, r.command(old, "leave", "--with-data")),
		},
		verify: func(context.Context) error {
			if on := r.running(isController); !slices.Equal(on, members) {
				return fmt.Errorf("controllers run on %v instead of %v", on, members)
			}
			return isEmpty(old)
		},
		finish: func(context.Context) error {
			r.members, r.servers = members, members
			return old.Remove()
		},
	}, nil
}

// upgrade installs another file of the program on one machine after the other, and repeats
// `ciao init` there, as docs/operate/upgrade.md says for machines without systemd.
func upgrade(_ context.Context, r *round) (*operation, error) {
	err := r.release(r.candidate)
	o := &operation{title: "upgrade", verify: func(context.Context) error {
		want, err := os.Stat(r.program)
		if err != nil {
			return err
		}
		for _, s := range r.members {
			for _, daemon := range []string{"controller", "scheduler", "launcher"} {
				if !slices.ContainsFunc(s.Find(machinetest.Words("ciao", "run", daemon)), func(p machinetest.Process) bool {
					got, err := os.Stat(fmt.Sprintf("/proc/%d/exe", p.PID))
					return err == nil && os.SameFile(got, want)
				}) {
					return fmt.Errorf("the %s of %s does not run the new program", daemon, s)
				}
			}
		}
		return nil
	}}
	for _, s := range shuffled(r.random, r.members) {
		o.steps = append(o.steps, func(ctx context.Context) error { return s.Install(ctx, r.program) }, r.command(s, "init"))
	}
	return o, err
}
