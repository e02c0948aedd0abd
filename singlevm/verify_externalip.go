package singlevm

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
)

// The pools of external IPs that setup makes, one of each family: addresses of the underlay outside
// the range of its DHCP server, and none that a machine makes itself of what the router advertises.
const (
	poolName   = "lab"
	poolRange  = "198.51.100.16/28"
	poolName6  = "lab6"
	poolRange6 = "fd6a:90c4:1be7::100/120"
)

// makePools makes the pools, unless they are there, or the operator has removed the first and made
// others.
func makePools(ctx context.Context, operator *client.Client) error {
	present, err := operator.Pools(ctx)
	if err != nil {
		return err
	}
	is := func(name string) bool {
		return slices.ContainsFunc(present, func(p api.Pool) bool { return p.Name == name })
	}
	wanted := []api.CreatePool{{Name: poolName, Addresses: []string{poolRange}}, {Name: poolName6, Addresses: []string{poolRange6}}}
	for _, pool := range wanted {
		if is(pool.Name) || len(present) > 0 && !is(poolName) {
			continue
		}
		if _, err := operator.CreatePool(ctx, pool); err != nil {
			return fmt.Errorf("create pool %s: %w", pool.Name, err)
		}
	}
	return nil
}

// proofServer is the workload that answers on port 80.
const proofServer = "web"

// external is an external IP of tenant blue.
type external struct {
	address  netip.Addr
	instance api.Instance // that it is lent to
	port     uint16       // where that answers
}

// The ports where the server answers, and where virtual machines let their owner in.
const (
	webPort = 80
	sshPort = 22
)

func (e external) at() string { return netip.AddrPortFrom(e.address, e.port).String() }

// externalIPsWork has a server of blue reached from this machine by its published port, and from
// this machine and from green by an external IP of each family; by another one, this machine logs
// in to a virtual machine.
func (p *proof) externalIPsWork(ctx context.Context) error {
	var server, machine []external
	err := p.inParallel(ctx, func(ctx context.Context) (err error) {
		server, err = p.serverIsReached(ctx)
		return err
	}, func(ctx context.Context) (err error) {
		machine, err = p.machineIsReached(ctx)
		return err
	})
	p.lent = append(server, machine...)
	return err
}

// serverIsReached starts the server and lends it external IPs of both families.
func (p *proof) serverIsReached(ctx context.Context) ([]external, error) {
	made, err := started(ctx, p.blue, api.CreateInstances{Workload: proofServer, Name: proofName + "-web"})
	if err != nil {
		return nil, err
	}
	if err := p.publishedPortAnswers(ctx, made[0].ID); err != nil {
		return nil, err
	}
	pools := []string{poolName}
	if hasIPv6() {
		pools = append(pools, poolName6)
	}
	lent, err := p.lend(ctx, made[0], webPort, pools...)
	if err != nil {
		return nil, err
	}
	var reached []probing
	for _, e := range lent {
		if err := p.answers(ctx, e); err != nil {
			return nil, err
		}
		reached = append(reached, works("%s wget -q -O /dev/null http://%s/", p.probe.within(5*time.Second), e.at()))
	}
	return lent, p.probe.judge(ctx, p.greens[0], reached...)
}

// machineIsReached lends an external IP to the first of blue's virtual machines, if there are any,
// and logs in by it.
func (p *proof) machineIsReached(ctx context.Context) ([]external, error) {
	if len(p.machines) == 0 {
		return nil, nil
	}
	lent, err := p.lend(ctx, p.machines[0], sshPort, poolName)
	if err != nil {
		return nil, err
	}
	return lent, p.answers(ctx, lent[0])
}

// answers expects the right instance behind an external IP: it fetches a page of the server, or the
// virtual machine's name.
func (p *proof) answers(ctx context.Context, e external) error {
	var err error
	if e.port == sshPort {
		err = p.loginAt(ctx, e.instance, e.at())
	} else {
		err = answersHTTP(ctx, e.at())
	}
	if err != nil {
		return fmt.Errorf("%s of %s does not answer this machine: %w", e.address, e.instance.Name, err)
	}
	return nil
}

// lend attaches an external IP of each pool, which setup has made, to an instance, and returns
// them, mapped.
func (p *proof) lend(ctx context.Context, instance api.Instance, port uint16, pools ...string) (lent []external, err error) {
	for _, pool := range pools {
		if _, err := p.operator.Pool(ctx, pool); err != nil {
			return nil, fmt.Errorf("pool of external IPs, which `singlevm setup` makes: %w", err)
		}
		created, err := p.blue.CreateExternalIP(ctx, api.CreateExternalIP{Pool: pool, Instance: instance.ID})
		if err != nil {
			return nil, err
		}
		lent = append(lent, external{created.Address, instance, port})
	}
	for _, e := range lent {
		if _, err := p.blue.AwaitExternalIP(ctx, e.address.String(), cluster.ExternalMapped); err != nil {
			return nil, err
		}
	}
	return lent, nil
}

// publishedPortAnswers asks the server at the port that its CNCI publishes. The server has just
// started, and may need a moment.
func (p *proof) publishedPortAnswers(ctx context.Context, instance string) error {
	server, err := p.blue.Instance(ctx, instance)
	if err != nil {
		return err
	}
	if len(server.Ports) != 1 {
		return fmt.Errorf("%s publishes %v, not one port", server.Name, server.Ports)
	}
	at := net.JoinHostPort(server.Ports[0].Host, strconv.Itoa(server.Ports[0].Published))
	if err := p.until(ctx, returnLimit, func(ctx context.Context) error { return answersHTTP(ctx, at) }); err != nil {
		return fmt.Errorf("%s, the published port of %s, does not answer this machine: %w", at, server.Name, err)
	}
	return nil
}

// detachAll takes the external IPs from their instances; then nobody answers at them. The first
// cannot be detached for a while, and stays as it is. The others go before that: a CNCI that
// reports a problem is trusted with none.
func (p *proof) detachAll(ctx context.Context) error {
	first, others := p.lent[0], p.lent[1:]
	if err := forEach(ctx, others, p.detach); err != nil {
		return err
	}
	err := p.inParallel(ctx,
		func(ctx context.Context) error { return p.detachFails(ctx, first) },
		func(ctx context.Context) error { return forEach(ctx, others, silentAt) })
	if err != nil {
		return err
	}
	return silentAt(ctx, first)
}

func (p *proof) detach(ctx context.Context, e external) error {
	_, err := p.blue.DetachExternalIP(ctx, e.address.String())
	if err == nil {
		_, err = p.blue.AwaitExternalIP(ctx, e.address.String(), cluster.ExternalReserved)
	}
	return err
}

// silence is how long an address must not answer to count as free. It answered at once while it was
// attached.
const silence = time.Second

// silentAt expects no answer at the port where the instance answered.
func silentAt(ctx context.Context, e external) error {
	ctx, cancel := context.WithTimeout(ctx, silence)
	defer cancel()
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", e.at())
	if err == nil {
		return errors.Join(fmt.Errorf("%s still answers, detached from %s", e.at(), e.instance.Name), conn.Close())
	}
	return nil
}

// externalIPInUse has this machine take the first of the addresses meanwhile: the cluster must
// leave it alone, say so, and take it when it is free.
func (p *proof) externalIPInUse(ctx context.Context) error {
	first := p.lent[0]
	address := first.address.String()
	giveBack, err := takeAddress(first.address)
	if err != nil {
		return err
	}
	_, err = p.blue.AttachExternalIP(ctx, address, first.instance.ID)
	if err == nil {
		_, err = p.blue.AwaitExternalIP(ctx, address, cluster.ExternalMapped)
	}
	if failed := giveBack(); failed != nil {
		return failed
	}
	if !errors.Is(err, cluster.ErrUnavailable) || !strings.Contains(err.Error(), "in use on the underlay") {
		return fmt.Errorf("%s was in use on the underlay, and to attach it led to: %v", address, err)
	}
	for found := (api.ExternalIP{}); found.State != cluster.ExternalMapped; { // it is tried again
		if found, err = p.blue.ExternalIP(ctx, address); err != nil {
			return err
		}
		if !sleep(ctx, 20*time.Millisecond) {
			return fmt.Errorf("%w: %s is free again and still %s", cluster.ErrTimeout, address, found.State)
		}
	}
	if err := p.answers(ctx, first); err != nil {
		return err
	}
	return p.externalEvents(ctx)
}

// externalEvents counts what was told: each address was attached and detached; one could not be
// detached at first, nor attached again while it was in use. That the CNCI was killed meanwhile
// changed nothing for them.
func (p *proof) externalEvents(ctx context.Context) error {
	count, err := reasons(ctx, p.blue, client.EventFilter{})
	if err != nil {
		return err
	}
	lent := len(p.lent)
	for reason, want := range map[string]int{"Mapped": lent + 1, "Unmapped": lent, "MappingFailed": 1, "UnmappingFailed": 1} {
		if count[reason] != want {
			return fmt.Errorf("%d events %s, not %d", count[reason], reason, want)
		}
	}
	return nil
}

// reasons counts the events of a tenant by their reasons.
func reasons(ctx context.Context, tenant *client.Client, filter client.EventFilter) (map[string]int, error) {
	events, err := tenant.Events(ctx, filter)
	count := map[string]int{}
	for _, event := range events {
		count[event.Reason]++
	}
	return count, err
}

// takeAddress gives this machine's link on the underlay another address, until it is given back.
func takeAddress(address netip.Addr) (giveBack func() error, err error) {
	host, err := netlink.LinkByName(underlayHost)
	if err != nil {
		return nil, fmt.Errorf("find %s: %w", underlayHost, err)
	}
	own, err := netlink.ParseAddr(address.String() + "/32")
	if err == nil {
		err = netlink.AddrReplace(host, own)
	}
	if err != nil {
		return nil, fmt.Errorf("give %s the address %s: %w", underlayHost, address, err)
	}
	return func() error {
		if err := netlink.AddrDel(host, own); err != nil && !errors.Is(err, unix.EADDRNOTAVAIL) {
			return fmt.Errorf("take %s from %s: %w", address, underlayHost, err)
		}
		return nil
	}, nil
}

// answersHTTP asks for a page once.
func answersHTTP(ctx context.Context, at string) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+at+"/", nil)
	if err != nil {
		return err
	}
	transport := &http.Transport{DisableKeepAlives: true} // without the machine's proxies
	answer, err := transport.RoundTrip(request)
	if err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, answer.Body)
	return errors.Join(err, answer.Body.Close())
}

// releaseExternalIPs gives back what a tenant has of the pools, if the tenant is there.
func releaseExternalIPs(ctx context.Context, c *client.Client) error {
	held, err := c.ExternalIPs(ctx)
	if errors.Is(err, cluster.ErrNotFound) {
		return nil
	}
	for _, e := range held {
		if err == nil && e.Instance != "" {
			_, err = c.DetachExternalIP(ctx, e.Address.String())
		}
		if err == nil {
			_, err = c.AwaitExternalIP(ctx, e.Address.String(), cluster.ExternalReserved)
		}
		if err == nil {
			err = c.DeleteExternalIP(ctx, e.Address.String())
		}
	}
	return err
}
