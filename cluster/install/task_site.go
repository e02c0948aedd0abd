package install

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/install/supervise"
	"github.com/ciaocloud/ciao/internal/statefile"
)

// Harness describes a program, such as singlevm, that runs the daemons of several members on one
// machine. It runs one web daemon for all of them.
type Harness struct {
	Lock string `json:"lock"` // file that is locked while a member's files change
	// Apply is the command that starts, restarts and stops daemons to match the members' files. Its
	// caller holds Lock.
	Apply []string `json:"apply"`
	// StoreListen is the member's controller.store.listen as a controller.
	StoreListen string `json:"store_listen"`
}

func (m Member) harnessFile() string { return filepath.Join(m.Directory, "harness.json") }

// SetHarness lets the member be promoted and demoted although no [Machine] runs its daemons.
func (m Member) SetHarness(h Harness) error { return statefile.WriteJSON(m.harnessFile(), h, true) }

// site is where a task runs: on a Machine, or in a Harness.
type site struct {
	Harness
	apply func(context.Context) error
	unfit error // why tasks cannot change the daemons
}

func (s site) harnessed() bool { return len(s.Apply) > 0 }

func siteOf(ctx context.Context, clusterFile string, settings config.Cluster) (s site) {
	member := Member{filepath.Dir(clusterFile)}
	s.Harness, s.unfit = statefile.ReadJSON[Harness](member.harnessFile())
	if !errors.Is(s.unfit, fs.ErrNotExist) && clusterFile == member.ClusterFile() {
		s.apply = s.Harness.run
		return s
	}
	root, standard := strings.CutSuffix(clusterFile, Machine{}.ClusterFile())
	m := Machine{Root: root}
	s = site{Harness: Harness{Lock: m.state("lock")}, apply: m.start}
	switch {
	case settings.Edge.Enabled():
		s.unfit = errOnEdge
	case !standard || settings.PKI.Directory != m.pki().Directory || !m.supervisesLauncher(ctx, settings):
		s.unfit = fmt.Errorf("%w: ciao does not supervise this machine's daemons, so it cannot start or stop a controller; "+
			"set the machine up with `ciao init` or `ciao join`", cluster.ErrConflict)
	}
	return s
}

func (m Machine) supervisesLauncher(ctx context.Context, settings config.Cluster) bool {
	supervision, err := m.supervision(settings.Name)
	if err != nil || os.Getenv(supervise.Mark) == "" {
		return false
	}
	daemons, _ := supervise.New(supervision).Status(ctx) // none after an error
	return slices.ContainsFunc(daemons, func(d supervise.Status) bool { return d.Name == "launcher" })
}

func (h Harness) run(ctx context.Context) error {
	if len(h.Apply) == 0 {
		return fmt.Errorf("%w: harness.json names no command; repeat `singlevm setup`", cluster.ErrInvalid)
	}
	if out, err := exec.CommandContext(ctx, h.Apply[0], h.Apply[1:]...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", strings.Join(h.Apply, " "), err, bytes.TrimSpace(out))
	}
	return nil
}

// storeListen returns the machine's controller.store.listen. By default the store listens on the
// same host as the API.
func (s site) storeListen(settings config.Cluster) string {
	host, _, _ := net.SplitHostPort(settings.Controller.Listen)
	return cmp.Or(settings.Controller.Store.Listen, s.StoreListen, net.JoinHostPort(host, strconv.Itoa(config.StorePort)))
}

// addresses returns the machine's addresses as a replicated controller, if their ports are free.
func (s site) addresses(settings config.Cluster) (none cluster.ControllerAddresses, err error) {
	if settings.Controller.Store.Memory || len(settings.Controller.Store.Endpoints) > 0 {
		return none, fmt.Errorf("%w: this machine's cluster file names another store than the embedded one; remove controller.store", cluster.ErrConflict)
	}
	replicated := settings.Replicated()
	controller := replicated || exists(settings.PKI.CAKeyFile())
	settings.Controller.Store.Listen = s.storeListen(settings)
	var problems []error
	if !controller { // otherwise the machine's own daemons may have the ports
		problems = append(problems, listenFree("controller.listen", settings.Controller.Listen), listenFree("scheduler.listen", settings.Scheduler.Listen))
	}
	if !replicated {
		problems = append(problems, listenFree("controller.store.listen", settings.Controller.Store.Listen))
	}
	if err := cmp.Or(problems...); err != nil {
		return none, err
	}
	// After a quorum recovery, a former controller still has its old controller.address. Ignore
	// that if the machine's IP address has changed.
	if controller && !isForeignIP(hostOf(settings.Controller.Address)) {
		return settings.OwnAddresses(), nil
	}
	host, err := ownHost(settings)
	return settings.AddressesAt(host), err
}

// isForeignIP reports whether host is an IP address that this machine does not have.
func isForeignIP(host string) bool {
	address, err := netip.ParseAddr(host)
	if err != nil || address.IsLoopback() {
		return false
	}
	_, err = linkOf(address)
	return errors.Is(err, fs.ErrNotExist)
}

// ownHost returns the address at which the controllers reach a node.
func ownHost(settings config.Cluster) (string, error) {
	if host, _, _ := net.SplitHostPort(settings.Controller.Listen); host != "" && !net.ParseIP(host).IsUnspecified() {
		return host, nil
	}
	if settings.Network.PublicAddress != "" {
		return settings.Network.PublicAddress, nil
	}
	if prefix, err := netip.ParsePrefix(settings.Network.Address); err == nil && !settings.Network.Isolated {
		return prefix.Addr().String(), nil
	}
	var hosts []string
	for _, address := range append(otherAPIs(settings), settings.Controller.Address) {
		host, _, _ := net.SplitHostPort(address)
		hosts = append(hosts, host)
	}
	_, address, err := towards(hosts...)
	if err != nil {
		return "", fmt.Errorf("%w: this machine's address is unknown; set controller.listen to ADDRESS:%d in its cluster file",
			cluster.ErrNotFound, config.APIPort)
	}
	return address, nil
}

// listenFree refuses an address that a daemon could not listen on.
func listenFree(key, address string) error {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return fmt.Errorf("%w: %s is not available (%w); stop the program or the published port that has it (see `ss -ltnp`), "+
			"or change the key in the machine's cluster file", cluster.ErrConflict, key, err)
	}
	return listener.Close()
}
