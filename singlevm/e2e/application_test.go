package e2e

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	texttemplate "text/template"
	"time"

	"github.com/ciaocloud/ciao/bat/programs"
	"github.com/ciaocloud/ciao/bat/programs/programstest"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/internal/wait"
	"github.com/ciaocloud/ciao/singlevm"
	"github.com/ciaocloud/ciao/singlevm/e2e/machinetest"
)

// One manifest deploys nginx, a Java application, PostgreSQL and a job. No request is lost during
// an update, a secret's rotation and a rollback, although daemons are killed in each. The job runs
// once through all of that, and the application outlives the node of its CNCI.
func TestMachineApplication(t *testing.T) {
	require.Slow(t)
	if require.RanOnOwnMachine(t) {
		return
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*commandLimit)
	defer cancel()
	s := newShop(ctx, t)
	passwords := []string{rand.Text(), rand.Text()}
	s.start(passwords[0], "create", "secret", "db-password", "--stdin")(0)
	s.apply(shopRelease{Release: "v1", Proxy: "v1", Page: "release", Deadline: settleLimit})(0)
	s.sql("create table notes (note text); insert into notes values ('first')")
	s.ciao("start", "job", "report")
	machinetest.Eventually(s, "the job has reached the database", settleLimit, func() bool { return s.sql("select count(*) from notes") == "2" })
	s.answers("v1")
	s.passed("deployment")

	requests := s.keepRequesting(s.publishedBy("proxy"))
	s.killDuring(0, []string{"controller", "launcher"}, func() func(int) string {
		end := s.apply(shopRelease{Release: "v2", Proxy: "v2", Page: "release", Deadline: settleLimit})
		// an apply that loses its controller between two changes fails, and must be repeated
		machinetest.Eventually(s, "apply has sent its last change", settleLimit, func() bool { return s.service("proxy").Revision == 2 })
		return end
	})
	s.settled()
	requests("update", "v1", "v2")

	requests = s.keepRequesting(s.publishedBy("proxy"))
	s.killDuring(0, []string{"scheduler"}, func() func(int) string {
		return s.start(passwords[1], "update", "secret", "db-password", "--stdin")
	})
	s.settled()
	for _, i := range slices.Concat(s.instances("app"), s.instances("db")) {
		if s.ciao("exec", i.ID, "--", "cat", "/run/secrets/db-password") != passwords[1] {
			t.Errorf("%s does not have the secret's new value", i.Name)
		}
	}
	requests("rotation", "v2")

	requests = s.keepRequesting(s.publishedBy("proxy"))
	s.killDuring(4, []string{"cnci"}, func() func(int) string {
		return s.apply(shopRelease{Release: "v3", Proxy: "v2", Page: "misspelled", Deadline: 8 * time.Second})
	})
	s.settled()
	if app := s.service("app"); app.Rollout != cluster.RolloutRolledBack {
		t.Errorf("the broken update is %s: %s", app.Rollout, app.Reason)
	}
	requests("rollback", "v2")

	s.sql("create table done ()")
	report, err := s.blue.Job(ctx, "report")
	require.NoError(t, err)
	if report, run, err := s.blue.WaitRun(ctx, report); err != nil || run.State != cluster.RunSucceeded || len(report.Runs) != 1 {
		t.Errorf("the job has the runs %+v, want one that succeeded: %v", report.Runs, err)
	}

	home := strconv.Itoa(s.numberOf(s.concentrator(ctx, s.instances("db")[0].Subnet).Node))
	s.must("node", "stop", home)
	s.answers("v2")
	s.passed("failover")
	s.must("node", "heal", home)
	s.nodeState(ctx, s.numberOf(s.instances("db")[0].Node), cluster.NodeReady)
	s.hasRows("first\nrun 1")
	s.inNoFile(passwords)
	s.cleanup()
	s.restored("an application and cleanup")
}

// shop is a cluster of three nodes on which tenant blue runs testdata/shop.yaml.
type shop struct {
	*machine
	ctx    context.Context
	tenant string // for whom it acts; empty is blue
	blue   *client.Client
	begun  time.Time
}

// shopRelease fills in testdata/shop.yaml.
type shopRelease struct {
	Release  string        // what the application answers
	Page     string        // where it answers; its health check needs "release"
	Proxy    string        // a word in the configuration of nginx
	Deadline time.Duration // of the application's update
	Schedule string
}

func newShop(ctx context.Context, t *testing.T) *shop {
	t.Helper()
	s := &shop{machine: newMachine(t), ctx: ctx, begun: time.Now()}
	s.must("setup", "--nodes", "3")
	s.blue = s.user(singlevm.OperatorName).ForTenant("blue")
	for _, program := range []programs.Program{programs.Nginx, programs.Java, programs.PostgreSQL} {
		s.ciao("create", "image", program.Name, programstest.Image(t, program).Archive)
	}
	return s
}

func (s *shop) passed(stage string) {
	s.Helper()
	s.Logf("%s is over after %.0f s", stage, time.Since(s.begun).Seconds())
}

// command is `ciao`, as blue's user runs it.
func (s *shop) command(args ...string) *exec.Cmd {
	shell := []string{"-c", `. "$0" && exec "$@"`, paths.Environment(cmp.Or(s.tenant, "blue")), s.program("ciao")}
	return exec.CommandContext(s.ctx, "sh", append(shell, args...)...)
}

// start starts `ciao`. Its result waits for the given exit code, and returns the output.
func (s *shop) start(input string, args ...string) func(code int) string {
	s.Helper()
	var out, problem bytes.Buffer
	command := s.command(args...)
	command.Stdin, command.Stdout, command.Stderr = strings.NewReader(input), &out, &problem
	require.NoError(s, command.Start())
	return func(code int) string {
		s.Helper()
		if err := command.Wait(); command.ProcessState.ExitCode() != code {
			state, _ := s.command("list", "instances").CombinedOutput() // it only explains
			s.Fatalf("ciao %s: %v, want exit code %d:\n%s%s%s", strings.Join(args, " "), err, code, &out, &problem, state)
		}
		return strings.TrimSpace(out.String())
	}
}

func (s *shop) ciao(args ...string) string {
	s.Helper()
	return s.start("", args...)(0)
}

// apply starts `ciao apply --wait`.
func (s *shop) apply(release shopRelease) func(code int) string {
	s.Helper()
	release.Schedule = fmt.Sprintf("0 %d * * *", s.begun.Add(12*time.Hour).UTC().Hour()) // not during the test
	var manifest bytes.Buffer
	require.NoError(s, texttemplate.Must(texttemplate.ParseFiles("testdata/shop.yaml")).Execute(&manifest, release))
	path := filepath.Join(s.TempDir(), "shop.yaml")
	require.NoError(s, os.WriteFile(path, manifest.Bytes(), 0o600))
	return s.start("", "apply", "-f", path, "--wait")
}

// killDuring kills daemons once a command has begun to update the application, and waits for the
// command's exit code.
func (s *shop) killDuring(code int, daemons []string, begin func() func(int) string) {
	s.Helper()
	identify := func() (all []string) {
		for _, i := range s.instances("app") {
			all = append(all, fmt.Sprint(i.ID, i.Generation))
		}
		return all
	}
	before := identify()
	end := begin()
	machinetest.Eventually(s, "the update has reached an instance", settleLimit, func() bool { return !slices.Equal(identify(), before) })
	for _, name := range daemons {
		if machinetest.Kill(s, s.daemon(name)...) == 0 {
			s.Fatalf("no %s runs", name)
		}
	}
	end(code)
}

// poll is [machinetest.Eventually] for costly checks. It logs the last error if it fails.
func (s *shop) poll(what string, check func() error) {
	s.Helper()
	var last error
	defer func() {
		if last != nil {
			s.Logf("%s: %v", what, last)
		}
	}()
	machinetest.Eventually(s, what, settleLimit, func() bool {
		if last = check(); last != nil {
			wait.Sleep(s.ctx, 200*time.Millisecond)
		}
		return last == nil
	})
}

func (s *shop) service(name string) api.Service {
	s.Helper()
	service, err := s.blue.Service(s.ctx, name)
	require.NoError(s, err)
	return service
}

func (s *shop) instances(service string) []api.Instance {
	s.Helper()
	all, err := s.blue.Instances(s.ctx, client.InstanceFilter{Service: service})
	require.NoError(s, err)
	return all
}

// settled waits until every service is ready.
func (s *shop) settled() {
	s.Helper()
	s.poll("all services are ready", func() error {
		all, err := s.blue.Services(s.ctx)
		for _, service := range all {
			if service.State != api.ServiceReady {
				return fmt.Errorf("%s is %s: %s", service.Name, service.State, service.Reason)
			}
		}
		return err
	})
}

var psql = []string{"exec", "db-1", "--", "psql", "-U", "postgres", "-qAt", "-c"}

func (s *shop) sql(statement string) string {
	s.Helper()
	return s.ciao(append(psql, statement)...)
}

// hasRows waits for the database, which may be recovering, and compares its rows.
func (s *shop) hasRows(want string) {
	s.Helper()
	var rows []byte
	s.poll("the database answers", func() (err error) {
		if rows, err = s.command(append(psql, "select note from notes order by note")...).CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, rows)
		}
		return nil
	})
	if got := strings.TrimSpace(string(rows)); got != want {
		s.Errorf("the database has the rows %q, want %q", got, want)
	}
}

// publishedBy is the present address of a service's only published port.
func (s *shop) publishedBy(service string) string {
	s.Helper()
	ports := s.service(service).Ports
	if len(ports) != 1 {
		s.Fatalf("%s has the ports %v", service, ports)
	}
	return net.JoinHostPort(ports[0].Host, strconv.Itoa(ports[0].Published))
}

// answers waits until the application gives that answer many times in a row, so that the balancers
// have no dead instance left.
func (s *shop) answers(want string) {
	s.Helper()
	s.poll("the application answers "+want, func() error {
		at := s.publishedBy("proxy")
		for range 40 {
			if got, err := releaseAt(s.ctx, at, 2*time.Second); err != nil || got != want {
				return fmt.Errorf("%s answers %q, %v", at, got, err)
			}
		}
		return nil
	})
}

// keepRequesting sends requests, each on a new connection, until its result is called. That fails
// the test unless each had one of the answers, and waits for the last of them.
func (s *shop) keepRequesting(at string) func(stage string, answers ...string) {
	ctx, stop := context.WithCancel(s.ctx)
	var client sync.WaitGroup
	got := map[string]int{}
	client.Go(func() {
		for ; ctx.Err() == nil; wait.Sleep(ctx, 20*time.Millisecond) {
			answer, err := releaseAt(s.ctx, at, 30*time.Second)
			if err != nil {
				answer = fmt.Sprintf("%s: %v", time.Now().Format(time.TimeOnly), err)
			}
			got[answer]++
		}
	})
	return func(stage string, answers ...string) {
		s.Helper()
		stop()
		client.Wait()
		s.passed(fmt.Sprintf("%s, with the answers %v,", stage, got))
		for answer, count := range got {
			if !slices.Contains(answers, answer) {
				s.Errorf("during the %s, %d requests got: %s", stage, count, answer)
			}
		}
		s.answers(answers[len(answers)-1])
	}
}

// releaseAt asks the application for its release.
func releaseAt(ctx context.Context, at string, limit time.Duration) (string, error) {
	status, body, err := getHTTP(ctx, "http://"+at+"/release", limit)
	if err == nil && status != http.StatusOK {
		err = fmt.Errorf("status %d", status)
	}
	return body, err
}

// inNoFile fails the test if one of the values is in the cluster's directory, which has the logs
// of all daemons, the store and the nodes' records.
func (s *shop) inNoFile(values []string) {
	s.Helper()
	logs := 0
	require.NoError(s, filepath.WalkDir(singlevm.DefaultDirectory, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return nil // files come and go
		}
		text, _ := os.ReadFile(path)
		if slices.ContainsFunc(values, func(value string) bool { return bytes.Contains(text, []byte(value)) }) {
			s.Errorf("%s has the value of a secret", path)
		}
		if filepath.Ext(path) == ".log" && len(text) > 0 {
			logs++
		}
		return nil
	}))
	if logs < 5 {
		s.Errorf("found %d logs, but a controller, a scheduler and three launchers run", logs)
	}
}
