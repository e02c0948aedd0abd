package singlevm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/docker/docker/client"
	"github.com/gofrs/flock"

	"github.com/ciaocloud/ciao/cluster"
	settings "github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/install"
	"github.com/ciaocloud/ciao/cluster/install/supervise"
	"github.com/ciaocloud/ciao/cluster/network/firewall"
	"github.com/ciaocloud/ciao/internal/wait"
)

// Config says where the cluster is made, and from what.
type Config struct {
	Directory string // where everything is kept; empty is DefaultDirectory
	// directory of the programs ciao and singlevm; empty is that of this program
	Programs string
	Docker   string // address of the engine; empty is DOCKER_HOST, else the usual socket
	Nodes    int    // number of nodes; 0 keeps the current number, at least one
	// Controllers is the number of controllers: 1, 3 or 5; 0 keeps the current number.
	Controllers int
	Full        bool    // provide the image debian-12, too, and verify with it
	TimeScale   float64 // multiplies the daemons' timeouts; 0 chooses a value for this machine
	// APINames are further names and addresses by which the API is reached, for its certificate.
	APINames []string
	// Placement is the cluster's placement policy; empty keeps the current one, or is spread.
	Placement string
	// MemoryStore keeps the cluster's state in memory; nil keeps the current store.
	MemoryStore *bool
	// Ingress serves routes on all nodes and on localhost; nil keeps the current setting.
	Ingress *bool
	// Ceph starts a small Ceph for the volumes. It stays until the cleanup.
	Ceph bool
	// file with the part `storage` of the cluster file; empty leaves what an earlier setup was
	// given
	Storage  string
	WebURL   string    // where users log in to the web UI; empty keeps the present setting
	Progress io.Writer // one line a step, for people
}

// Setup is the harness of one cluster.
type Setup struct {
	config     Config
	layout     Layout
	progress   *progress
	engine     *client.Client
	supervisor supervise.Supervisor
	firewall   *firewall.Gateway
	disks      map[string]string // of virtual machines: the file of each image, once it is made

	arguments []string // of the command line, to suggest it again with sudo
	keepFiles bool     // see keepSettings
}

// New makes a harness. It changes nothing on the machine.
func New(config Config) (*Setup, error) {
	config.Directory = cmp.Or(config.Directory, DefaultDirectory)
	if config.Programs == "" {
		self, err := os.Executable()
		if err != nil {
			return nil, fmt.Errorf("find this program: %w", err)
		}
		config.Programs = filepath.Dir(self)
	}
	config.TimeScale = cmp.Or(config.TimeScale, install.TimeScale())
	if !filepath.IsAbs(config.Directory) {
		return nil, fmt.Errorf("%w: --directory %q must be an absolute path", cluster.ErrInvalid, config.Directory)
	}
	if !(config.TimeScale >= 1 && config.TimeScale <= 100) {
		return nil, fmt.Errorf("%w: --time-scale must be from 1 to 100, it is %g", cluster.ErrInvalid, config.TimeScale)
	}
	if config.Nodes < 0 || config.Nodes > MaxNodes {
		return nil, badNodes(config.Nodes)
	}
	if !slices.Contains([]int{0, 1, 3, 5}, config.Controllers) {
		return nil, badControllers(config.Controllers)
	}
	if config.Nodes > 0 && config.Nodes < config.Controllers {
		return nil, fmt.Errorf("%w: %d controllers need as many nodes; raise --nodes, or omit it", cluster.ErrInvalid, config.Controllers)
	}
	if _, err := settings.WebOrigin(config.WebURL); config.WebURL != "" && err != nil {
		return nil, fmt.Errorf("%w: --web-url: %w", cluster.ErrInvalid, err)
	}
	if problem := cluster.PlacementPolicy(config.Placement).Problem(); config.Placement != "" && problem != "" {
		return nil, fmt.Errorf("%w: --placement: %s", cluster.ErrInvalid, problem)
	}
	if config.Progress == nil {
		config.Progress = io.Discard
	}
	options := []client.Opt{client.FromEnv, client.WithAPIVersionNegotiation()}
	if config.Docker != "" {
		options = append(options, client.WithHost(config.Docker))
	}
	engine, err := client.NewClientWithOpts(options...)
	if err != nil {
		return nil, fmt.Errorf("%w: the address of the Docker Engine, which DOCKER_HOST gives: %w", cluster.ErrInvalid, err)
	}
	l := Layout{config.Directory}
	return &Setup{
		config: config, layout: l, progress: newProgress(config.Progress), engine: engine, disks: map[string]string{},
		supervisor: supervise.New(supervise.Config{
			Cluster: ClusterName, Directory: l.Daemons(), Program: l.program("singlevm"),
			Arguments: []string{"supervise", "--directory", l.Root},
		}),
		firewall: gatewayFirewall(l),
	}, nil
}

// step is one thing that setup or cleanup does.
type step struct {
	name string
	do   func(context.Context) error
}

// Run brings the cluster up, with as many controllers as wanted.
func (s *Setup) Run(ctx context.Context) error {
	if err := s.bringUp(ctx); err != nil || s.config.Controllers <= 1 {
		return err
	}
	return s.steps(ctx, []step{
		{fmt.Sprint(s.config.Controllers, " controllers"), s.promote},
		{"the nodes are ready", func(ctx context.Context) error { return s.waitReady(ctx, upLimit) }},
	})
}

// bringUp starts the cluster, by this list of steps.
func (s *Setup) bringUp(ctx context.Context) error {
	if err := s.preflight(ctx); err != nil {
		return err
	}
	unlock, err := s.lock(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	if err := s.checkControllers(); err != nil {
		return err
	}
	if err := s.guardMemoryStore(ctx, true); err != nil {
		return err
	}
	if source := s.staleSource(); source != "" {
		s.progress.say("! %s is newer than the programs: run `make build`, and repeat this command", source)
	}
	images := []step{{"image " + TinyImage, s.makeTiny}}
	if s.config.Full {
		images = append(images, step{"image " + debianImage, s.MakeDebian})
	}
	err = s.steps(ctx, slices.Concat(s.cephStep("Ceph: a monitor and an OSD", s.createCeph), []step{
		{"certificates and the cluster file", s.makeFiles},
		{"underlay: bridge " + UnderlayBridge + ", " + underlayHost + " " + HostAddress, s.makeUnderlay},
		{"image " + BusyboxImage, s.makeImage},
	}, images, []step{
		{"no simulated faults on the nodes", s.healAll},
		{"daemons: gateway, dhcp, scheduler, controller, launchers", s.startDaemons},
		{"the controller answers and the nodes are ready", s.joinNodes},
		{"tenants " + fmt.Sprint(tenantNames) + " and workloads", s.makeTenants},
	}, s.cephStep("the nodes reach Ceph", s.awaitCeph), s.ingressSteps()))
	if err != nil {
		return err
	}
	return s.layout.webNode().member().AwaitWeb(ctx, s.supervisor)
}

func (s *Setup) steps(ctx context.Context, steps []step) error {
	for _, step := range steps {
		if err := s.progress.step(step.name, func() error { return step.do(ctx) }); err != nil {
			return fmt.Errorf("%s: %w", step.name, err)
		}
	}
	return nil
}

// preflight refuses what cannot work, before setup makes anything.
func (s *Setup) preflight(ctx context.Context) error {
	checks := s.checks()
	problems := make([]error, len(checks))
	var looks sync.WaitGroup // most start a program
	for i, check := range checks {
		if check.needed {
			looks.Go(func() { problems[i] = check.look(ctx) })
		}
	}
	looks.Wait()
	if err := cmp.Or(problems...); err != nil {
		return err
	}
	return s.checkIngressPorts(ctx)
}

// lock lets one setup or cleanup work at a time.
func (s *Setup) lock(ctx context.Context) (unlock func(), err error) {
	if err := os.MkdirAll(s.layout.Root, 0o755); err != nil {
		return nil, fmt.Errorf("make %s: %w", s.layout.Root, err)
	}
	lock := flock.New(s.layout.lock())
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	if locked, err := lock.TryLockContext(ctx, 50*time.Millisecond); err != nil || !locked {
		return nil, fmt.Errorf("%w: another singlevm is using %s; wait for it", cluster.ErrConflict, s.layout.Root)
	}
	return func() { _ = lock.Unlock() }, nil // the lock goes with the process in any case
}

// program is where a build put a program; the daemons run copies (see copyPrograms).
func (s *Setup) program(name string) string { return filepath.Join(s.config.Programs, name) }

// startDaemons hands the daemons to the supervisor, which restarts those whose program or files are
// new.
func (s *Setup) startDaemons(ctx context.Context) error {
	daemons, err := s.daemons()
	if err != nil {
		return err
	}
	if err := writeBootUnit(); err != nil {
		return err
	}
	return s.supervisor.Apply(ctx, daemons)
}

func (s *Setup) daemons() ([]supervise.Daemon, error) {
	dnsmasq, err := exec.LookPath("dnsmasq")
	if err != nil {
		dnsmasq = "/usr/sbin/dnsmasq"
	}
	daemons := []supervise.Daemon{
		{Name: "gateway", Summary: "the underlay's egress", Command: []string{s.layout.program("singlevm"), "gateway", "--directory", s.layout.Root}},
		{Name: "dhcp", Summary: "the underlay's DHCP and DNS", Command: append([]string{dnsmasq}, s.dhcpArguments()...), After: []string{"gateway"}},
	}
	if exists(s.layout.ingressFile()) {
		command := []string{s.layout.program("singlevm"), "forward", "--directory", s.layout.Root}
		daemons = append(daemons, supervise.Daemon{Name: ingressDaemon, Summary: "the ingress on localhost", Command: command})
	}
	for i := range daemons {
		if daemons[i].Identity, err = supervise.IdentityOf(daemons[i].Command[0]); err != nil {
			return nil, err
		}
	}
	daemons = append(daemons, s.layout.cephDaemons()...)
	nodes, err := s.nodes()
	for _, n := range nodes {
		own, problem := n.daemons()
		daemons, err = append(daemons, own...), errors.Join(err, problem)
	}
	return daemons, err
}

// upLimit is how long daemons that were started may take until they work.
const upLimit = 30 * time.Second

// bootLimit replaces upLimit at boot, when the daemons wait for Docker and the machine is busy.
const bootLimit = 4 * upLimit

// waitReady waits until the cluster can run instances.
func (s *Setup) waitReady(ctx context.Context, limit time.Duration) error {
	waiting, cancel := context.WithTimeout(ctx, s.scaled(limit))
	defer cancel()
	nodes, err := s.nodes()
	for _, n := range nodes {
		if _, err := n.member().Await(waiting); err != nil {
			return s.notUp(ctx, fmt.Errorf("node %d: %w", n.Number, err))
		}
	}
	return err
}

// Wait returns when a cluster that is starting, as after a boot, can run instances.
func (s *Setup) Wait(ctx context.Context) error {
	if !exists(s.layout.ClusterFile()) {
		return noCluster{s.layout}
	}
	if daemons, err := s.Status(ctx); err == nil && allDown(daemons) && !supervise.SystemdRuns() {
		s.progress.say("Without systemd, the cluster does not start by itself. Unless a setup is under way, run `%s`.", s.layout.startCommand())
	}
	if err := s.waitReady(ctx, bootLimit); err != nil {
		return err
	}
	if err := s.awaitCeph(ctx); err != nil {
		return err
	}
	return s.layout.webNode().member().AwaitWeb(ctx, s.supervisor)
}

// notUp returns the error for a failed wait. If a daemon is down or crash-looping, it names that.
func (s *Setup) notUp(ctx context.Context, why error) error {
	if errors.Is(ctx.Err(), context.Canceled) {
		return ctx.Err()
	}
	asking, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute) // ctx may have expired
	defer cancel()
	why = cmp.Or(supervise.Trouble(asking, s.supervisor), why)
	return fmt.Errorf("%w: the cluster did not come up: %w; `%s`, `%s` and `%s` have details", cluster.ErrTimeout, why,
		s.layout.command("doctor"), s.layout.command("status"), s.layout.command("logs"))
}

// until repeats try until it succeeds, with pauses. When ctx ends, it returns the last error that
// says more than that.
func until(ctx context.Context, pause time.Duration, try func() error) (problem error) {
	for {
		err := try()
		if err == nil || problem == nil || ctx.Err() == nil {
			problem = err
		}
		if err == nil || wait.Sleep(ctx, pause) != nil {
			return problem
		}
	}
}

func (s *Setup) scaled(d time.Duration) time.Duration {
	return time.Duration(s.config.TimeScale * float64(d))
}

// Supervise is the process that keeps the daemons running where systemd does not.
func (s *Setup) Supervise(ctx context.Context, log *slog.Logger) error {
	return supervise.Serve(ctx, supervise.Config{Cluster: ClusterName, Directory: s.layout.Daemons()}, log)
}

// replaceFile writes a file so that a reader sees the old one or the new one.
var replaceFile = supervise.ReplaceFile
