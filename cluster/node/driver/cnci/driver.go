package cnci

import (
	"cmp"
	"context"
	"crypto/x509"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/shim"
	"github.com/ciaocloud/ciao/internal/wait"
)

// Namespaces manages the network namespaces of CNCIs. Every call can be repeated.
type Namespaces interface {
	// Create makes the namespace of a CNCI if it is missing, and returns its path. An empty path is
	// the launcher's own namespace.
	Create(ctx context.Context, id string) (path string, err error)
	// Remove ends all processes in the namespace and removes it. It succeeds if there is none.
	Remove(ctx context.Context, id string) error
	// List lists the CNCIs of this node that have a namespace.
	List(ctx context.Context) ([]string, error)
}

// Issuer gets certificates signed; the launcher asks the controller.
type Issuer interface {
	// Issue returns a certificate chain (PEM, leaf first) for a CNCI's request (PKCS #10,
	// DER).
	Issue(ctx context.Context, instance string, csr []byte) (chain []byte, err error)
}

// Agent is what a command has to know of a CNCI's agent.
type Agent struct {
	Instance    string // the CNCI's instance id
	Tenant      string
	Arguments   []string // from the instance's recipe; ciao's own CNCIs have none
	Directory   string   // its own, mode 0700; the command may keep files there
	Certificate string   // file with its certificate chain
	Key         string   // file with its private key
	Namespace   string   // path of the network namespace that it runs in
}

// HomeFile is the descriptor of Config.Home in an agent.
const HomeFile = 5

// Config configures the driver. Everything but Authority, Home, Edition, TimeScale and Logger is
// required.
type Config struct {
	// Instances is the directory that holds a directory for each instance, named by its id.
	Instances  string
	Namespaces Namespaces
	Issuer     Issuer
	// Authority returns the signing CA. A certificate of another is replaced, with its key.
	Authority func() *x509.Certificate
	// Command returns the program and arguments of an agent. It may first write files into the
	// agent's directory.
	Command func(agent Agent) ([]string, error)
	// Home opens the network namespace from which agents dial the cluster, because the machine's
	// own address may be out of reach from a CNCI's. An agent has it as descriptor HomeFile; nil
	// gives it none.
	Home func() (*os.File, error)
	// Edition changes when the agents' program or common configuration does. Agents of another
	// edition are reported as interrupted, and Start replaces them. Empty lets every agent run on.
	Edition   string
	TimeScale float64 // multiplies every deadline; default 1
	Logger    *slog.Logger
}

// Driver runs CNCIs. Make it with New.
type Driver struct {
	shim.Carriers
	config      Config
	identifying wait.Locks // by id
}

var _ driver.Driver = (*Driver)(nil)

// watchdogPeriod makes a frozen agent last for about 12 s.
const watchdogPeriod = 3 * time.Second

// New checks the configuration.
func New(config Config) (*Driver, error) {
	var problems cluster.Problems
	if !filepath.IsAbs(config.Instances) {
		problems.Add("Instances", "%q must be an absolute path", config.Instances)
	}
	if config.Namespaces == nil || config.Issuer == nil || config.Command == nil {
		problems.Add("Namespaces, Issuer, Command", "are required")
	}
	if err := problems.Err(); err != nil {
		return nil, fmt.Errorf("CNCI driver: %w", err)
	}
	return &Driver{config: config, Carriers: shim.Carriers{
		Instances: config.Instances, Part: "concentrator", Noun: "CNCI", Watchdog: watchdogPeriod,
		TimeScale: cmp.Or(config.TimeScale, 1), Logger: cmp.Or(config.Logger, slog.New(slog.DiscardHandler)),
	}}, nil
}

// Kind implements driver.Driver.
func (d *Driver) Kind() cluster.Kind { return cluster.KindCNCI }

func (d *Driver) carrier(id string) carrier { return carrier{d.Carrier(id), d.config.Edition} }

// Watch implements driver.Driver. While it runs, the driver also bounds the agents' output and
// renews certificates.
func (d *Driver) Watch(ctx context.Context) <-chan string {
	return d.Carriers.Watch(ctx, d.List, d.keep)
}

// keep bounds the output of every running agent and renews its certificate.
func (d *Driver) keep(ctx context.Context, running []string) {
	for _, id := range running {
		c := d.carrier(id)
		c.Bound()
		if err := d.identify(ctx, c); err != nil {
			d.Logger.Error("cannot renew the certificate; retrying within a minute", "cnci", c.ID, "error", err)
		}
	}
}
