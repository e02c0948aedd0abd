package daemon

import (
	"context"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/install"
	"github.com/ciaocloud/ciao/cluster/internal/metrics"
	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/cluster/network/firewall"
	"github.com/ciaocloud/ciao/cluster/network/kernel"
	"github.com/ciaocloud/ciao/cluster/network/netns"
	"github.com/ciaocloud/ciao/cluster/node/driver/cnci"
	"github.com/ciaocloud/ciao/cluster/node/driver/vm"
	"github.com/ciaocloud/ciao/cluster/node/imagecache"
	"github.com/ciaocloud/ciao/cluster/node/launcher"
	"github.com/ciaocloud/ciao/cluster/node/launcher/mesh"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/cluster/node/storage/ceph"
	"github.com/ciaocloud/ciao/cluster/node/storage/local"
	"github.com/ciaocloud/ciao/cluster/node/storage/trash"
	"github.com/ciaocloud/ciao/cluster/stream"
	"github.com/ciaocloud/ciao/ssntp"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

func runLauncher(ctx context.Context, e Environment) error {
	logger := e.logger()
	pki := e.Config.PKI
	certificate, key := pki.CertificateFile(config.LauncherCertificate), pki.KeyFile(config.LauncherCertificate)
	e.awaitRenewal(ctx, certificate)
	self, err := e.identity(certificate, key, ssntp.RoleAgent|ssntp.RoleNetAgent)
	if err != nil {
		return err
	}
	settings, err := e.client(certificate, key, nil, logger)
	if err != nil {
		return err
	}
	if settings.Roles, err = e.nodeRoles(self); err != nil {
		return err
	}
	n := node{Environment: e, id: self.ID.String(), logger: logger}
	network, err := n.network()
	if err != nil {
		return err
	}
	revoked, err := e.revocations(logger)
	if err != nil {
		return err
	}
	n.revoked = revoked
	n.streams = stream.Dialer{Roots: settings.CurrentRoots, Certificate: settings.Certificate, Admit: revoked.Check, Transport: e.dial}
	if e.Config.Network.Isolated {
		settings.Dial, n.streams.Transport = network.Dial, network.Dial
	}
	if n.link, err = launcher.NewLink(settings); err != nil {
		return err
	}
	n.link.Code = func() cluster.RotationCode { return install.RotationCode(pki) }
	n.taps = network
	return n.run(ctx, network, settings.Roles)
}

// nodeRoles are those roles of the cluster file that the certificate allows.
func (e Environment) nodeRoles(self ssntp.Identity) (ssntp.Role, error) {
	var roles ssntp.Role
	for _, name := range e.Config.Launcher.Roles {
		role := ssntp.RoleAgent
		if name == string(cluster.Network) {
			role = ssntp.RoleNetAgent
		}
		if self.Roles&role == 0 {
			return 0, fmt.Errorf("%w: launcher.roles has %s, which this node's certificate does not allow; have one issued with that role", cluster.ErrPermission, name)
		}
		roles |= role
	}
	return roles, nil
}

// node is a launcher being assembled.
type node struct {
	Environment
	id      string
	link    *launcher.Link
	streams stream.Dialer
	taps    vm.Taps
	tun     string // the device of taps, if it is not where machines have it
	revoked *certs.Revocations
	logger  *slog.Logger
	trash   *trash.Trash
	mesh    *mesh.Keeper // nil unless the node is a machine
}

// lasting is the network of a node, with what it does all the time.
type lasting interface {
	network.NodeNetwork
	Run(ctx context.Context) error
}

func (n node) run(ctx context.Context, network lasting, roles ssntp.Role) error {
	drivers, parts, err := n.drivers(roles)
	if err != nil {
		return err
	}
	told, machineTasks, err := n.followControllers(ctx, network)
	if err != nil {
		return err
	}
	parts = append(parts, network.Run, n.renew, machineTasks)
	transport := n.anyController(n.streams.HTTP())
	cache := filepath.Join(n.Config.Launcher.Directory, "images")
	images, err := imagecache.Open(cache, n.Config.Launcher.ImageCacheMiB<<20, &http.Client{Transport: transport})
	if err != nil {
		return err
	}
	inUse := func() bool { return launcher.UsesVolumes(n.Config.Launcher.Directory) }
	volumes, err := local.Home{Directory: n.Config.Launcher.StorageDirectory(), InUse: inUse}.Open()
	if err != nil {
		return err
	}
	defer volumes.Close()
	if problem := volumes.Problem(); problem != "" {
		n.logger.Error("the node cannot use its volumes", "reason", problem)
	}
	disks, err := n.ceph()
	if err != nil {
		return err
	}
	if n.trash, err = trash.Open(volumes, n.logger); err != nil {
		return err
	}
	tasks, err := n.worker(volumes, disks)
	if err != nil {
		return err
	}
	if err := tasks.FinishRestores(); err != nil { // the controller repeats them, and starts nothing before
		n.logger.Warn("cannot complete a restore", "error", err)
	}
	tasks.RemoveLeftovers() // in the background, because a VM may be paused until the drivers run
	n.mesh = n.openMesh(ctx, network)
	wall := &machineFirewall{logger: n.logger}
	ingress, err := n.ingress(network, wall.follow)
	if err != nil {
		return err
	}
	settings := launcher.Config{
		Trash:    n.trash,
		Worker:   tasks,
		Restored: tasks,
		Mover:    n.mover(network, volumes, disks, tasks),
		Link:     n.link, Directory: n.Config.Launcher.Directory, Drivers: drivers, Network: network, Watch: n.watch(network), Streams: n.streams, Images: images, Revocations: n.revoked, Storage: volumes, Ceph: disks,
		Secrets: client.Node{Transport: transport}.Secrets, SecretStore: n.secretStore(),
		Login:       client.Node{Transport: transport}.Login,
		Controllers: told,
		Hostname:    n.Config.Launcher.Hostname, Version: n.Version, Labels: n.Config.Launcher.Labels,
		ReserveMemoryMiB: n.Config.Launcher.ReserveMemoryMiB, Overcommit: n.overcommit(),
		MaxParallelStarts: n.Config.Launcher.MaxParallelStarts,
		Statistics:        time.Duration(n.Config.Launcher.Statistics), GuestGrace: time.Duration(n.Config.Launcher.GuestGrace), TimeScale: n.Config.TimeScale, Logger: n.logger,
	}
	rotate, rotator := n.followRotation(drivers)
	settings.Rotate, parts = rotate, append(parts, rotator)
	settings.Tunnels, settings.ProbeDisk = n.tunnels(network), launcher.ProbeDisk
	if settings.Mesh = n.mesh; n.mesh != nil {
		if settings.Disturbed, err = firewall.Changes(ctx); err != nil {
			return err
		}
	}
	settings.Space = &launcher.SpaceConfig{Volumes: n.Config.Launcher.StorageDirectory(), Copies: tasks, Directories: tasks.Directories()}
	maps.Copy(settings.Space.Directories, map[string]string{
		cache:                         "cached images",
		n.trash.Directory():           "deleted data",
		n.Config.Controller.Directory: "uploaded images and the store",
	})
	if n.Config.Edge.Enabled() {
		settings.Space.Exempt = n.guestTenant
	}
	sources, listening := []metrics.Source{images.Metrics}, func() bool { return false }
	if ingress != nil {
		settings.Ingress, sources, listening = ingress, append(sources, ingress.Metrics), ingress.Listening
	}
	service, err := launcher.New(settings)
	if err != nil {
		return err
	}
	wall.steps = n.firewallSteps(roles, listening, func() bool { return ingress != nil && ingress.Forwarding() })
	parts = append(append(parts, tasks.Sweep, volumes.Watch), wall.open(ctx)...)
	n.logger.Info("launcher runs", "node", n.id, "roles", roles.String(), "version", n.Version)
	parts = append(parts, service.Run, serveMetrics("launcher.metrics", n.Config.Launcher.Metrics, n.logger, append(sources, service.Metrics)...))
	// This context's cause lets the launcher distinguish a requested stop from a failed part.
	running, end := context.WithCancelCause(context.WithoutCancel(ctx))
	defer end(nil)
	defer context.AfterFunc(ctx, func() { end(launcher.ErrShutdown) })()
	return together(running, append(parts, n.tellExpiry(service))...)
}

// ceph returns nil if the node does not use Ceph. Call it while the local volumes are open, whose
// lock keeps a second launcher away from the node's mounts.
func (n node) ceph() (storage.Driver, error) {
	settings := n.Config.Storage.Ceph
	if settings.Pool == "" || !slices.Contains(n.Config.Launcher.Roles, string(cluster.Compute)) {
		return nil, nil
	}
	opened, err := ceph.Open(ceph.Config(settings))
	if err != nil {
		return nil, fmt.Errorf("storage.ceph of the cluster file: %w", err)
	}
	opened.TimeScale = n.Config.TimeScale
	// Nodes that share a machine must fail separately, which the kernel's clients cannot do.
	return opened, opened.AdoptMounts(network.NodeNamespace(n.Config.Name, n.id), !n.Config.Network.Isolated)
}

func (n node) network() (*kernel.Node, error) {
	settings := kernel.NodeConfig{Cluster: n.Config.Name, Node: n.id, Parent: n.Config.Network.Underlay, Machine: !n.Config.Network.Isolated, MTU: n.Config.Network.MTU, Log: n.logger}
	settings.Engine, settings.Public = n.Config.Launcher.DockerNetns, n.Config.Network.Public()
	if n.Config.Network.Address != "" {
		address, err := netip.ParsePrefix(n.Config.Network.Address)
		if err != nil {
			return nil, fmt.Errorf("network.address: %w", err)
		}
		settings.Address = address
	}
	if n.Config.Network.Isolated {
		var err error
		settings.MovePort = movePort(n.Config)
		if settings.Control, err = n.control(); err != nil {
			return nil, err
		}
	}
	return kernel.NewNode(settings), nil
}

// cncis makes the driver that runs the agents of CNCIs: this very program in another role.
func (n node) cncis() (*cnci.Driver, error) {
	program, err := os.Executable()
	if err != nil {
		return nil, fmt.Errorf("find this program, which CNCIs run too: %w", err)
	}
	edition, err := n.edition(n.Config.Scheduler.Addresses, reservedPorts(n.Config))
	if err != nil {
		return nil, err
	}
	trusted, err := certs.FollowTrust(n.Config.PKI.CAFile())
	if err != nil {
		return nil, err
	}
	var home func() (*os.File, error) // an isolated node's agents dial as the node does: over the underlay
	if !n.Config.Network.Isolated {
		home = func() (*os.File, error) { return netns.Open("") }
	}
	return cnci.New(cnci.Config{
		Home:       home,
		Instances:  launcher.InstancesDirectory(n.Config.Launcher.Directory),
		Namespaces: kernel.NewSpaces(kernel.SpacesConfig{Cluster: n.Config.Name, Node: n.id, Parent: n.Config.Network.Underlay, Shared: n.sharesPorts()}),
		Issuer:     n.link,
		Authority:  func() *x509.Certificate { return trusted()[0] },
		Command: func(agent cnci.Agent) ([]string, error) {
			file, err := n.agentFile(agent)
			return []string{program, "run", "cnci", "--config", file}, err
		},
		Edition:   edition,
		TimeScale: n.Config.TimeScale,
		Logger:    n.logger,
	})
}

// edition digests what this node's agents are started from: the very program that this process
// runs, which a build may have replaced under the same name, and the cluster file. It leaves out
// the keys that a promotion or demotion changes; the caller passes any that it needs in more.
func (n node) edition(more ...any) (string, error) {
	program, err := os.Stat("/proc/self/exe")
	if err != nil {
		return "", fmt.Errorf("look at this program, which CNCIs run too: %w", err)
	}
	used := n.Config
	used.Scheduler, used.Network.Proxy, used.Network.NoProxy = config.Scheduler{}, "", nil
	used.Controller, used.Web, used.Ingress, used.Network.Open = config.Controller{}, config.Web{}, config.Ingress{}, nil
	settings, err := config.Format(used)
	if err != nil {
		return "", err
	}
	sum := sha256.New()
	fmt.Fprintln(sum, program.Size(), program.ModTime().UnixNano(), string(settings), more)
	return hex.EncodeToString(sum.Sum(nil)[:8]), nil
}

// agentFile writes the cluster file of one agent: the node's own, with the part for the agent.
func (n node) agentFile(agent cnci.Agent) (string, error) {
	own := n.Config
	own.Network.Proxy, own.Network.NoProxy = "", nil // an agent has no use for the password
	own.CNCI = config.CNCI{Instance: agent.Instance, Directory: agent.Directory, Certificate: agent.Certificate, Key: agent.Key}
	data, err := config.Format(own)
	if err != nil {
		return "", err
	}
	file := filepath.Join(agent.Directory, "cluster.yaml")
	return file, cluster.Wrap(os.WriteFile(file, data, 0o600), "write the cluster file of CNCI %s", agent.Instance)
}
