package singlevm

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"golang.org/x/crypto/ssh"
	"golang.org/x/sync/errgroup"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config"
)

// verifyTimeout bounds all of Verify, which with --full makes an image and boots a distribution.
const verifyTimeout = 20 * time.Minute

// proof is one run of Verify: two tenants of its own, their containers, and a server outside the
// cluster.
type proof struct {
	setup       *Setup
	guest       guestImage
	operator    *client.Client
	blue, green *client.Client // the operator, acting for the tenants
	blues       []api.Instance
	greens      []api.Instance
	process     api.Instance   // of blue
	machines    []api.Instance // of blue
	deleted     []api.Instance // all that both tenants had in the end
	key         ssh.Signer     // lets its owner in to them
	lent        []external     // external IPs of blue, the server's first
	outside     *outsideServer
	probe       prober
}

// What the proof makes.
const (
	proofBlue  = "verify-blue"
	proofGreen = "verify-green"
	proofName  = "verify"
	blueCount  = 2
	// more than blue, whose process and virtual machines have the addresses from the third on, so
	// that green has one that blue has not
	greenCount = 6
	probeImage = "busybox"
)

// Verify proves that the cluster works: containers on isolated networks, names, the way out, stop
// and start, and that nothing is left afterwards. It makes two tenants for that and always removes
// them. It does not touch what users have.
func (s *Setup) Verify(ctx context.Context) (err error) {
	if set, err := config.Load(s.layout.clusterFile()); err == nil {
		// with the cluster's own factor for slow machines
		s.config.TimeScale = max(s.config.TimeScale, set.TimeScale)
	}
	ctx, cancel := context.WithTimeout(ctx, s.scaled(verifyTimeout))
	defer cancel()
	p, err := s.newProof()
	if err != nil {
		return err
	}
	defer p.close()
	defer func() {
		last, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.scaled(time.Minute))
		defer cancel()
		if failed := p.removeTenants(last); err == nil {
			err = failed
		}
	}()
	var first []step
	if s.config.Full {
		first = []step{{"image and workload " + debianImage, p.provideDebian}}
	}
	return s.steps(ctx, append(first, []step{
		{"the node is ready, the workloads are there", p.clusterIsWhole},
		{fmt.Sprintf("%d containers of blue and %d of green run", blueCount, greenCount), p.createInstances},
		{"both tenants have the same private IPv4 addresses, and IPv6 addresses of their own", p.addressesAreTheSame},
		{"blue's containers reach each other by address and by name", p.tenantsReachThemselves},
		{"blue's CNCI answers for the names of blue, not of green", p.namesBelongToTenants},
		{"blue does not reach what only green has", p.tenantsAreIsolated},
		{"the underlay, its nodes and the API are out of reach", p.underlayIsClosed},
		{"a process of blue is one of them, and sees nothing else", p.processIsEqual},
		{fmt.Sprintf("%d virtual machines (%s) of blue are two of them, and let the owner of their key in", machineCount, p.guest.image), p.machinesAreEqual},
		{"a server beyond the machine is reached over IPv4 and IPv6, through its NAT, and the machine itself not at the address that it just got for that", p.outsideIsReached},
		{"a published port, and external IPs of both families, lead to blue's server, and one to a virtual machine, which lets its owner in", p.externalIPsWork},
		{"blue's CNCI is killed and loses its rules; names, addresses, external IPs and logins work again", p.cnciReturns},
		{"external IPs are reached only while attached; one that cannot be detached is told of, and detached when it can be", p.detachAll},
		{"an external IP that is in use on the underlay is told of, and attached when it is free", p.externalIPInUse},
		{"stop and start keep identity and address", p.stopAndStart},
		{"what a container of blue wrote to a volume, the next one reads", p.volumeOutlives},
		{"all of it is deleted, an event says so for each", p.deleteAll},
		{"no container, process, machine, volume or reservation is left", p.nothingIsLeft},
		{"the tenants are deleted, their CNCIs with them", p.removeTenants},
	}...))
}

func (s *Setup) newProof() (*proof, error) {
	operator, err := newClient(s.layout.client(operatorName))
	if err != nil {
		return nil, err
	}
	guest := tinyGuest
	if s.config.Full {
		guest = debianGuest
	}
	return &proof{setup: s, guest: guest, probe: prober{s.engine, s.scaled}, operator: operator, blue: operator.ForTenant(proofBlue), green: operator.ForTenant(proofGreen)}, nil
}

func (p *proof) close() {
	if p.outside != nil {
		p.outside.close()
	}
	p.operator.Close()
}

func (p *proof) clusterIsWhole(ctx context.Context) error {
	// a node whose launcher has just begun may look at its engines once more
	if err := p.setup.waitReady(ctx); err != nil {
		return err
	}
	workloads, err := p.operator.Workloads(ctx)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(workloads, func(w api.Workload) bool { return w.Name == probeImage }) {
		return fmt.Errorf("%w: workload %s is gone: `singlevm setup` makes it again", cluster.ErrNotFound, probeImage)
	}
	if err := p.removeTenants(ctx); err != nil { // of a proof that was killed
		return err
	}
	for _, name := range []string{proofBlue, proofGreen} {
		if _, err := p.operator.CreateTenant(ctx, api.CreateTenant{Name: name}); err != nil {
			return err
		}
	}
	return nil
}

func (p *proof) createInstances(ctx context.Context) error {
	group, ctx := errgroup.WithContext(ctx)
	create := func(c *client.Client, count int, into *[]api.Instance) {
		group.Go(func() error {
			made, err := started(ctx, c, api.CreateInstances{Workload: probeImage, Count: count, Name: proofName})
			*into = made
			return err
		})
	}
	create(p.blue, blueCount, &p.blues)
	create(p.green, greenCount, &p.greens)
	return group.Wait()
}

// started creates instances, and returns them when they are active.
func started(ctx context.Context, tenant *client.Client, request api.CreateInstances) ([]api.Instance, error) {
	made, err := tenant.CreateInstances(ctx, request)
	if err != nil {
		return nil, err
	}
	return tenant.Wait(ctx, made, client.Active, nil)
}

func (p *proof) addressesAreTheSame(context.Context) error {
	for i, blue := range p.blues {
		if blue.Addresses[0] != p.greens[i].Addresses[0] || blue.Addresses[1] == p.greens[i].Addresses[1] {
			return fmt.Errorf("instance %d has %v in blue and %v in green", i, blue.Addresses, p.greens[i].Addresses)
		}
	}
	return nil
}

// only returns an instance of green with an address that blue does not use. So if blue cannot reach
// it, isolation is the reason.
func (p *proof) only() api.Instance { return p.greens[greenCount-1] }

func (p *proof) tenantsReachThemselves(ctx context.Context) error {
	from, to := p.blues[0], p.blues[1]
	return p.probe.judge(ctx, from,
		works("ping -c 1 -W 5 %s", to.Addresses[0]),
		works("ping -c 1 -W 5 %s", to.Addresses[1]),
		works("ping -c 1 -W 5 %s", to.Name))
}

// namesBelongToTenants asks the CNCI itself, which is the gateway, and not the resolver of the
// engine.
func (p *proof) namesBelongToTenants(ctx context.Context) error {
	from, other := p.blues[0], p.blues[1]
	gateway := subnet(from.Addresses[0]).Addr().Next()
	return p.probe.judge(ctx, from,
		works("nslookup %s %s | grep -wF %s", other.Name, gateway, other.Addresses[0]),
		works("nslookup -type=aaaa %s %s | grep -wF %s", other.Name, gateway, other.Addresses[1]),
		fails("nslookup %s %s", p.only().Name, gateway))
}

func (p *proof) tenantsAreIsolated(ctx context.Context) error {
	only, only6 := p.only().Addresses[0], p.only().Addresses[1]
	return p.inParallel(ctx,
		func(ctx context.Context) error {
			if err := p.probe.judge(ctx, p.greens[0], works("ping -c 1 -W 5 %s", only), works("ping -c 1 -W 5 %s", only6)); err != nil {
				return fmt.Errorf("green itself must reach it, or the proof proves nothing: %w", err)
			}
			return nil
		},
		func(ctx context.Context) error {
			return p.probe.judge(ctx, p.blues[0],
				fails("ping -c 1 -W 1 %s", only),
				fails("ping -c 1 -W 1 %s", only6),
				fails("arping -c 1 -w 1 -I eth0 %s", only))
		},
	)
}

func (p *proof) underlayIsClosed(ctx context.Context) error {
	nodes, err := p.operator.Nodes(ctx, "")
	if err != nil {
		return err
	}
	closed := []probing{fails("nc -w 1 %s 8889", hostAddress), fails("nc -w 1 %s 8888", hostAddress)}
	own, err := machineAddresses()
	if err != nil {
		return err
	}
	for _, address := range own {
		closed = append(closed, fails("ping -c 1 -W 1 %s", address))
	}
	for _, node := range nodes {
		for _, address := range node.Underlay {
			closed = append(closed, fails("ping -c 1 -W 1 %s", address))
		}
	}
	return p.probe.judge(ctx, p.blues[0], closed...)
}

// machineAddresses returns the addresses of this machine on all links.
func machineAddresses() (own []netip.Addr, err error) {
	all, err := net.InterfaceAddrs()
	if err != nil {
		return nil, fmt.Errorf("list the machine's addresses: %w", err)
	}
	for _, one := range all {
		prefix, err := netip.ParsePrefix(one.String())
		if err == nil && prefix.Addr().IsGlobalUnicast() {
			own = append(own, prefix.Addr())
		}
	}
	return own, nil
}

func (p *proof) outsideIsReached(ctx context.Context) error {
	outside, err := newOutside()
	if err != nil {
		return err
	}
	p.outside = outside
	for _, call := range outside.calls {
		// A CNCI that has just come takes some seconds to hear of the underlay's IPv6 and to make
		// itself an address.
		line := fmt.Sprintf("for i in 1 2 3 4 5 6 7 8 9 10; do %s wget -q -O - %s && exit; sleep 1; done; exit 1", p.probe.within(5*time.Second), call.url)
		seen, err := p.probe.output(ctx, p.blues[0], line)
		if err != nil {
			return fmt.Errorf("%w; `singlevm doctor` looks for a firewall that blocks it", err)
		}
		if strings.TrimSpace(seen) != call.machine {
			return fmt.Errorf("the server saw %s call, where the machine's NAT should show %s", seen, call.machine)
		}
	}
	// The machine has had its end of the link to that server for a moment only, and serves there,
	// too.
	var closed []probing
	for _, url := range outside.Own {
		closed = append(closed, fails("%s wget -q -O - %s || false", p.probe.within(time.Second), url))
	}
	if err := p.probe.judge(ctx, p.blues[0], closed...); err != nil {
		return fmt.Errorf("an address that this machine got after its setup is open to tenants: %w", err)
	}
	return nil
}

func (p *proof) stopAndStart(ctx context.Context) error {
	before := p.blues[1]
	stopping, err := p.blue.StopInstance(ctx, before.ID)
	if err != nil {
		return err
	}
	if _, err := p.blue.Wait(ctx, []api.Instance{stopping}, client.Inactive, nil); err != nil {
		return err
	}
	starting, err := p.blue.StartInstance(ctx, before.ID)
	if err != nil {
		return err
	}
	after, err := p.blue.Wait(ctx, []api.Instance{starting}, client.Active, nil)
	if err != nil {
		return err
	}
	if got := after[0]; got.Name != before.Name || got.MAC != before.MAC || !slices.Equal(got.Addresses, before.Addresses) || got.Node != before.Node {
		return fmt.Errorf("the instance was %s %s %v on %s and is %s %s %v on %s", before.Name, before.MAC, before.Addresses, before.Node, got.Name, got.MAC, got.Addresses, got.Node)
	}
	return p.probe.judge(ctx, p.blues[0], works("ping -c 1 -W 5 %s", before.Addresses[0]))
}

func (p *proof) deleteAll(ctx context.Context) error {
	had := make(map[*client.Client][]api.Instance)
	for _, tenant := range []*client.Client{p.blue, p.green} {
		instances, err := tenant.Instances(ctx, client.InstanceFilter{})
		if err != nil {
			return err
		}
		had[tenant], p.deleted = instances, append(p.deleted, instances...)
	}
	if err := errors.Join(p.removeInstances(ctx), releaseExternalIPs(ctx, p.blue), p.blue.DeleteVolumes(ctx)); err != nil {
		return err
	}
	for tenant, instances := range had {
		for _, instance := range instances {
			count, err := reasons(ctx, tenant, client.EventFilter{Instance: instance.ID})
			if err != nil {
				return err
			}
			if told := count["Deleted"]; told != 1 {
				return fmt.Errorf("%w: %d events of %s are Deleted, not one", cluster.ErrConflict, told, instance.Name)
			}
		}
	}
	return nil
}

func (p *proof) nothingIsLeft(ctx context.Context) error {
	for _, instance := range p.deleted {
		if left, err := p.probe.exists(ctx, instance); err != nil || left {
			return errors.Join(err, fmt.Errorf("the engine still has the container of %s", instance.Name))
		}
	}
	if err := p.carriersAreGone(); err != nil {
		return err
	}
	for _, tenant := range []string{proofBlue, proofGreen} {
		quota, err := p.operator.Quota(ctx, tenant)
		if err != nil {
			return err
		}
		for _, item := range quota.Items {
			if item.Used != 0 {
				return fmt.Errorf("%s has no instances and still %g of its quota %s in use", tenant, item.Used, item.Name)
			}
		}
	}
	return nil
}

// removeInstances deletes the tenants' instances and waits until they are gone.
func (p *proof) removeInstances(ctx context.Context) error {
	return forEach(ctx, []*client.Client{p.blue, p.green}, func(ctx context.Context, c *client.Client) error {
		instances, err := c.Instances(ctx, client.InstanceFilter{})
		if errors.Is(err, cluster.ErrNotFound) {
			return nil
		}
		if err == nil {
			_, err = c.DeleteInstances(ctx, client.InstanceFilter{})
		}
		if err == nil {
			_, err = c.Wait(ctx, instances, client.Deleted, nil)
		}
		return err
	})
}

// removeTenants removes the tenants, if they are there, with all they have, and waits until their
// CNCIs are gone.
func (p *proof) removeTenants(ctx context.Context) error {
	if err := p.removeInstances(ctx); err != nil {
		return err
	}
	if err := errors.Join(releaseExternalIPs(ctx, p.blue), releaseExternalIPs(ctx, p.green)); err != nil {
		return err
	}
	gone := make(map[string]bool)
	for _, name := range []string{proofBlue, proofGreen} {
		tenant, err := p.operator.Tenant(ctx, name)
		if errors.Is(err, cluster.ErrNotFound) {
			continue
		}
		if err == nil {
			err = p.operator.ForTenant(tenant.ID).DeleteVolumes(ctx)
		}
		if err == nil {
			err = p.operator.DeleteTenant(ctx, tenant.ID)
		}
		if err != nil {
			return err
		}
		gone[tenant.ID] = true
	}
	return p.cncisAreGone(ctx, gone)
}

// cncisAreGone waits until the tenants' CNCIs are gone.
func (p *proof) cncisAreGone(ctx context.Context, tenants map[string]bool) error {
	if len(tenants) == 0 {
		return nil
	}
	for change, err := range p.operator.Watch(ctx, api.ChangeCNCI) {
		if err != nil {
			return err
		}
		if change.Type != api.ChangeResync && !change.Deleted {
			continue
		}
		left, err := p.operator.CNCIs(ctx)
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(left, func(c api.CNCI) bool { return tenants[c.Tenant] }) {
			return nil
		}
	}
	return fmt.Errorf("%w: the CNCIs of the deleted tenants are still there", cluster.ErrTimeout)
}

// until repeats try until it succeeds. After limit it returns the last error.
func (p *proof) until(ctx context.Context, limit time.Duration, try func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, p.setup.scaled(limit))
	defer cancel()
	return until(ctx, 50*time.Millisecond, func() error { return try(ctx) })
}

func (p *proof) inParallel(ctx context.Context, tasks ...func(context.Context) error) error {
	return forEach(ctx, tasks, func(ctx context.Context, task func(context.Context) error) error { return task(ctx) })
}

// forEach calls do for all items at the same time, and returns the first error.
func forEach[T any](ctx context.Context, items []T, do func(context.Context, T) error) error {
	group, ctx := errgroup.WithContext(ctx)
	for _, item := range items {
		group.Go(func() error { return do(ctx, item) })
	}
	return group.Wait()
}

// subnet is the subnet of a tenant's address, at the size that setup's tenants have.
func subnet(address netip.Addr) netip.Prefix {
	return netip.PrefixFrom(address, cluster.DefaultSubnetBits).Masked()
}
