package programs

import (
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/bat/programs"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

// program says how a server is run and used. Its scripts run beside the server, and call it at the
// instance's address.
type program struct {
	programs.Program
	title     string
	memoryMiB int64
	signal    cluster.Signal // for processes, whose images declare none

	ready string // succeeds once it serves
	put   string // stores $value under $key
	get   string // prints the value of $key
	// hold keeps a connection open, which must not delay a stop; held succeeds while it does.
	hold, held string
}

const (
	psql      = `psql -h "$own" -U postgres -qAt -c `
	listening = `nc -w 1 "$own" $port </dev/null`
	httpGet   = `wget -q -O - "http://$own:$port/$key"`
)

var all = []program{
	{
		Program:   programs.PostgreSQL,
		title:     "PostgreSQL",
		memoryMiB: 192,
		signal:    "SIGINT",
		ready:     `pg_isready -q -h "$own"`,
		put:       psql + `"create table if not exists data (key text primary key, value text); insert into data values ('$key', '$value')"`,
		get:       psql + `"select value from data where key = '$key'"`,
		hold:      psql + `'select pg_sleep(3600)'`,
		held:      psql + `"select wait_event from pg_stat_activity" | grep -q PgSleep`,
	},
	{
		Program:   programs.Nginx,
		title:     "Nginx",
		memoryMiB: 32,
		signal:    "SIGQUIT",
		ready:     listening,
		put:       `printf %s "$value" >"` + programs.Nginx.Data + `/$key"`,
		get:       httpGet,
	},
	{
		Program:   programs.Redis,
		title:     "Redis",
		memoryMiB: 64,
		ready:     `[ "$(redis-cli -h "$own" ping)" = PONG ]`,
		put:       `redis-cli -e -h "$own" set "$key" "$value"`,
		get:       `redis-cli -e -h "$own" get "$key"`,
	},
	{
		Program:   programs.Java,
		title:     "Java",
		memoryMiB: 192,
		ready:     listening,
		put:       httpGet + ` --post-data "$value"`,
		get:       httpGet,
	},
}

// server is an instance of a program, with the keys that it must have.
type server struct {
	program
	t        *bat.T
	tenant   *bat.Tenant
	instance api.Instance
	keys     []string
}

// provide uploads a program's image and creates its workload, whose name it returns. The test is
// skipped without the image.
func provide(ctx context.Context, t *bat.T, tenant *bat.Tenant, p program, kind cluster.Kind, group string) string {
	files, err := p.Find()
	if err != nil {
		t.Skipf("%v", err)
	}
	name := p.Name + "-" + string(kind)
	workload := api.CreateWorkload{
		Name:         name,
		Kind:         kind,
		Image:        name,
		Requirements: api.Requirements{VCPUs: 1, MemoryMiB: p.memoryMiB, Together: group},
		OnExit:       cluster.RestartOnFailure,
		StopGrace:    "25s",
	}
	path := files.Archive
	if kind == cluster.KindContainer {
		workload.Init = true // PID 1 cannot be killed from inside
	} else {
		path = files.Tar
		workload.Command, workload.User, workload.StopSignal = []string{programs.Start}, p.User, p.signal
	}
	content, err := os.ReadFile(path)
	t.Need(err, "read the image of %s", p.title)
	tenant.Image(ctx, api.CreateImage{Name: name}, content)
	tenant.Workload(ctx, workload)
	return name
}

// await repeats a script until it succeeds. The instance may be restarting meanwhile.
func (s *server) await(ctx context.Context, what, script string) {
	script = fmt.Sprintf("port=%d; for try in $(seq 20); do %s && exit; usleep 100000; done; exit 1", s.Port, script)
	s.t.Poll(ctx, bat.LaunchTime, s.instance.Name+" "+what, func(ctx context.Context) (bool, string) {
		said, err := s.tenant.Shell(ctx, s.instance, script)
		if err != nil || said.Code != 0 {
			return false, fmt.Sprintf("%+v, %v; its log ends with:\n%s", said, err, s.tenant.Log(ctx, s.instance))
		}
		return true, ""
	})
}

// check waits until the server is up, reads every key stored so far, and stores one more.
func (s *server) check(ctx context.Context, when string) {
	s.await(ctx, "serves "+when, s.ready)
	key := fmt.Sprint("key", len(s.keys))
	s.keys = append(s.keys, key)
	with := func(key, script string) string {
		return fmt.Sprintf("port=%d key=%s value=%s-%[2]s; %[4]s", s.Port, key, s.instance.ID, script)
	}
	has := `[ "$(` + s.get + `)" = "$value" ]`
	var steps []bat.Step
	for _, old := range s.keys[:len(s.keys)-1] {
		steps = append(steps, bat.Step{Name: when + " it has " + old, Script: with(old, has)})
	}
	s.tenant.Inside(ctx, s.instance, append(steps, bat.Step{Name: when + " it stores " + key, Script: with(key, s.put+" && "+has)})...)
}

// stop stops the server, which must not need SIGKILL.
func (s *server) stop(ctx context.Context) {
	if stopped := s.tenant.Stop(ctx, s.instance); strings.Contains(stopped.Reason, "killed") {
		s.t.Errorf("%s did not stop by itself: %s", stopped.Name, stopped.Reason)
	}
}

// attach gives the stopped server a new volume, named like the instance.
func (s *server) attach(ctx context.Context, target string) {
	s.tenant.Volume(ctx, api.CreateVolume{Name: s.instance.Name, SizeMiB: 64})
	_, err := s.tenant.API.AttachVolume(ctx, s.instance.Name, api.AttachVolume{Instance: s.instance.ID, Target: target})
	s.t.Need(err, "attach a volume to %s", s.instance.Name)
}

func (s *server) start(ctx context.Context) { s.instance = s.tenant.Start(ctx, s.instance) }
