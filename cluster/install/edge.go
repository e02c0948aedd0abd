package install

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/edge"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	"github.com/ciaocloud/ciao/cluster/install/supervise"
	"github.com/ciaocloud/ciao/internal/wait"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// EdgeSettings configure a member of an edge. A zero field keeps the present value.
type EdgeSettings struct {
	// Address is this machine's own. A new member defaults to the source address of its route to
	// the others.
	Address netip.Addr
	// FixedAddress keeps the member from following its link to a new address.
	FixedAddress *bool

	CPUs      *cluster.Limit // offered; a new member offers the whole machine
	MemoryMiB *cluster.Limit
	CPUClass  edgeapi.CPUClass

	DiskMiB          *cluster.Limit // of all guests; see config.Edge
	ContainerDiskMiB *cluster.Limit
}

// Refusals of commands that are meant for the other mode.
var (
	errNoEdge = fmt.Errorf("%w: this machine is not a member of an edge: `ciao edge create` starts one, `ciao edge join` joins one", cluster.ErrNotFound)
	errOnEdge = fmt.Errorf("%w: this machine is a member of an edge: `ciao edge create` repairs it, `ciao edge exit` removes it", cluster.ErrConflict)
)

// OnEdge reports whether this machine is a member of an edge, or was about to become one.
func (m Machine) OnEdge() bool {
	settings, err := config.Load(m.ClusterFile())
	return err == nil && settings.Edge.Enabled()
}

// Edge returns a client of this machine's member daemon.
func (m Machine) Edge() (*edge.Client, error) {
	settings, err := config.Load(m.ClusterFile())
	switch {
	case errors.Is(err, fs.ErrPermission), err == nil && settings.Edge.Enabled() && os.Geteuid() != 0:
		return nil, fmt.Errorf("%w: only root can use this member: run the command with sudo", cluster.ErrPermission)
	case errors.Is(err, fs.ErrNotExist), err == nil && !settings.Edge.Enabled():
		return nil, errNoEdge
	case err != nil:
		return nil, err
	}
	return edge.NewClient(filepath.Join(settings.Edge.StateDirectory(), config.EdgeSocket)), nil
}

// CreateEdge makes this machine the first member of a new edge. On a member, it applies the
// settings and repairs what is missing. It returns the known members, this one first.
func (m Machine) CreateEdge(ctx context.Context, wanted EdgeSettings) ([]edgeapi.Member, error) {
	return m.becomeMember(ctx, wanted, netip.Addr{}, func(directory string, _ netip.Addr) (*edge.Membership, error) {
		return edge.Create(directory)
	})
}

// JoinEdge is CreateEdge for the edge of the member at contact. It writes nothing unless that
// member accepts the token.
func (m Machine) JoinEdge(ctx context.Context, wanted EdgeSettings, contact netip.Addr, token string) ([]edgeapi.Member, error) {
	if _, err := linkOf(contact); err == nil {
		return nil, fmt.Errorf("%w: %s is this machine's own address; name another member: ciao edge join THIS-IP MEMBER-IP TOKEN", cluster.ErrInvalid, contact)
	}
	return m.becomeMember(ctx, wanted, contact, func(directory string, own netip.Addr) (*edge.Membership, error) {
		return edge.Join(ctx, directory, own, contact, token)
	})
}

// admission obtains a membership, without writing it to the daemon's directory.
type admission func(directory string, own netip.Addr) (*edge.Membership, error)

// becomeMember can be repeated after a failure at any step. contact may be zero.
func (m Machine) becomeMember(ctx context.Context, wanted EdgeSettings, contact netip.Addr, admit admission) ([]edgeapi.Member, error) {
	present, err := m.presentEdge()
	if err != nil {
		return nil, err
	}
	own, err := m.edgeAddress(wanted, contact)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(wanted.checkOffer(), m.check(ctx, m.edgePorts()...)); err != nil {
		return nil, err
	}
	membership, err := admit(present.StateDirectory(), own.prefix.Addr())
	if err != nil {
		return nil, err
	}
	unlock, err := m.lock(ctx)
	if err != nil {
		return nil, err
	}
	defer unlock()
	if now, err := m.presentEdge(); err != nil || now != present {
		return nil, cmp.Or(err, fmt.Errorf("%w: another command has just changed this machine: repeat this one", cluster.ErrConflict))
	}
	settings, authority, err := m.found(ctx, First{
		Address:  own.prefix.Addr().String(),
		External: config.SharedAddress,
		keys:     m.edgeKeys(present, own, wanted),
	})
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(settings.Edge.Directory, 0o700); err != nil {
		return nil, err
	}
	if err := membership.Save(settings.Edge.StateDirectory()); err != nil {
		return nil, err
	}
	if err := m.startEdge(ctx, settings, authority, wanted); err != nil {
		return nil, err
	}
	return m.awaitEdge(ctx, settings)
}

// presentEdge returns the edge section of the cluster file. It refuses a machine of a cluster.
func (m Machine) presentEdge() (config.Edge, error) {
	settings, err := config.Load(m.ClusterFile())
	switch missing := errors.Is(err, fs.ErrNotExist); {
	case (missing || settings.Edge.Enabled()) && exists(m.state(leaving)):
		return config.Edge{}, fmt.Errorf("%w: this machine was interrupted while leaving: finish that with `ciao edge exit`", cluster.ErrConflict)
	case settings.Edge.Enabled():
		return settings.Edge, nil
	case missing && (!exists(m.pki().CAFile()) || exists(m.state("edge"))): // new, or a member that lost the file
		return config.Edge{Directory: m.state("edge")}, nil
	case err == nil || missing:
		return config.Edge{}, fmt.Errorf("%w: this machine belongs to a cluster: run `ciao leave` first", cluster.ErrConflict)
	case errors.Is(err, fs.ErrPermission):
		return config.Edge{}, errNotRoot
	}
	return config.Edge{}, err
}

// edgePorts returns the ports that daemons of a member are about to take.
func (m Machine) edgePorts() []int {
	ports := m.firstPorts()
	if !exists(m.pki().EdgeTenantFile()) {
		ports = append(ports, edgeapi.Port)
	}
	return ports
}

// edgeKeys returns the keys of the cluster file that differ from those of `ciao init`. The defaults
// of a new member are the operator's to change afterwards.
func (m Machine) edgeKeys(present config.Edge, own ownAddress, wanted EdgeSettings) map[string]any {
	scheduler := net.JoinHostPort("127.0.0.1", strconv.Itoa(config.SSNTPPort))
	api := net.JoinHostPort("127.0.0.1", strconv.Itoa(config.APIPort))
	controller := map[string]any{"listen": api, "address": api}
	network := map[string]any{"underlay": own.link, "address": ""}
	if own.fixed {
		network["address"] = own.prefix.String()
	}
	if !present.Enabled() {
		network["open"] = []string{fmt.Sprint(edgeapi.Port, "/tcp")}
		network["mtu"] = 0 // no tunnel leaves the machine, so it follows the link
	}
	member := map[string]any{
		"address":   own.prefix.Addr().String(),
		"cpu_class": cmp.Or(string(wanted.CPUClass), present.CPUClass, string(edgeapi.Low)),
		"directory": present.Directory,
	}
	for key, limit := range map[string]*cluster.Limit{"disk_mib": wanted.DiskMiB, "container_disk_mib": wanted.ContainerDiskMiB} {
		if limit != nil {
			member[key] = limit
		}
	}
	keys := map[string]any{
		"scheduler":  map[string]any{"listen": scheduler, "addresses": []string{scheduler}},
		"controller": controller,
		"network":    network,
		"edge":       member,
	}
	if netns := m.sharedEngine(); netns != "" {
		keys["launcher"] = map[string]any{"docker_netns": netns}
	}
	return keys
}

// startEdge starts the cluster, and then the member daemon, which needs its tenant.
func (m Machine) startEdge(ctx context.Context, settings config.Cluster, authority *certs.Authority, wanted EdgeSettings) error {
	if err := m.start(ctx); err != nil {
		return err
	}
	node, err := m.await(ctx, settings.Name)
	if err != nil {
		return err
	}
	tenant, err := m.applyOffer(ctx, wanted, node)
	if err != nil {
		return err
	}
	file := settings.PKI.EdgeTenantFile()
	if had, err := certs.LoadCertificate(file); err == nil && !namesTenant(had, tenant) {
		if err := os.Remove(file); err != nil {
			return err
		}
	}
	if err := IssueUser(authority, file, certs.User("member", tenant)); err != nil {
		return err
	}
	return m.start(ctx)
}

// awaitEdge waits until the member daemon answers.
func (m Machine) awaitEdge(ctx context.Context, settings config.Cluster) ([]edgeapi.Member, error) {
	daemon, err := m.Edge()
	if err != nil {
		return nil, err
	}
	waiting, cancel := context.WithTimeout(ctx, time.Duration(settings.TimeScale*float64(readyLimit)))
	defer cancel()
	for {
		members, problem := daemon.Members(waiting)
		if problem == nil {
			return members, nil
		}
		if wait.Sleep(waiting, 10*time.Millisecond) == nil {
			continue
		}
		supervision, err := m.supervision(settings.Name)
		if err = cmp.Or(ctx.Err(), err); err != nil {
			return nil, err
		}
		problem = cmp.Or(supervise.Trouble(ctx, supervise.New(supervision)), problem)
		return nil, fmt.Errorf("%w: the member did not become ready: %w; repeat the command to continue", cluster.ErrTimeout, problem)
	}
}

// edgeDaemons returns the member daemon, once its tenant exists.
func (m Member) edgeDaemons(program string) ([]supervise.Daemon, error) {
	settings, err := config.Load(m.ClusterFile())
	if err != nil || !settings.Edge.Enabled() || !exists(settings.PKI.EdgeTenantFile()) {
		return nil, err
	}
	reads := []string{program, m.ClusterFile(), m.PKI().CAFile(), settings.PKI.EdgeTenantFile()}
	if membership := edge.MembershipFile(settings.Edge.StateDirectory()); exists(membership) {
		reads = append(reads, membership) // a repeated join writes new contacts
	}
	identity, err := supervise.IdentityOf(reads...)
	return []supervise.Daemon{{
		Name:     "member",
		Summary:  "member of an edge",
		Command:  []string{program, "run", "member", "--config", m.ClusterFile()},
		After:    []string{"controller"},
		Identity: identity,
		Confined: true,
		Writes:   settings.Edge.StateDirectory(),
	}}, err
}
