package cnci

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/internal/clip"
	"github.com/ciaocloud/ciao/internal/statefile"
	"github.com/ciaocloud/ciao/ssntp"
)

// Run applies the stored state and then each newer one, until ctx ends. It reports after every
// connect and every received state, and when the CNCI's own address changes.
func (a *Agent) Run(ctx context.Context) error {
	stored, err := load(a.config.Directory)
	if err != nil {
		a.config.Log.Warn("starting without the stored state; the controller sends it again", "err", err)
	}
	if a.config.DialMember != nil {
		a.loadExceptions()
		var following sync.WaitGroup
		defer following.Wait()
		following.Go(func() { a.follow(ctx) })
	}
	defer a.probes.stop()
	defer a.repair.Stop()
	if stored != nil {
		a.wanted = stored
		a.probes.resume(ctx, stored)
		a.apply(ctx)
	}
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-a.wake:
			a.serve(ctx)
		case <-a.probes.changed:
			a.verdictsChanged(ctx)
		case <-a.probes.repeat.C:
			a.repeatVerdicts(ctx)
		case exceptions := <-a.member.received:
			a.except(ctx, exceptions)
		case <-a.repair.C:
			a.renew(ctx)
		}
	}
}

// serve handles what was posted: it stores and applies a newer state, and reports.
func (a *Agent) serve(ctx context.Context) {
	state, report := a.take()
	if state != nil && (a.wanted == nil || state.Revision > a.wanted.Revision) {
		a.next, a.retry = state, 0
		a.advance(ctx)
	}
	if report {
		a.send(ctx)
	}
}

// advance stores the next state before it is applied, because otherwise a restarted agent would go
// back. If that fails, the applied state stays, unless another CNCI has taken over.
func (a *Agent) advance(ctx context.Context) {
	if err := store(a.config.Directory, a.next); err != nil && !a.next.Standby {
		a.fails("cannot store the wanted state; retrying", a.next, err)
		return
	}
	a.wanted, a.next, a.retry = a.next, nil, 0
	a.followProbes(ctx)
	a.apply(ctx)
}

// renew applies the next state, or the present one again, and reports if anything changed.
func (a *Agent) renew(ctx context.Context) {
	applied, facts, problem := a.applied, a.facts, a.problem
	switch {
	case a.next != nil:
		a.advance(ctx)
	case a.wanted != nil:
		a.apply(ctx)
	}
	if applied != a.applied || !facts.Equal(a.facts) || problem != a.problem {
		a.send(ctx)
	}
}

func (a *Agent) apply(ctx context.Context) {
	limited, cancel := context.WithTimeout(ctx, applyLimit)
	defer cancel()
	wanted := a.network()
	facts, err := a.config.Network.Apply(limited, wanted)
	if err == nil {
		a.applied, a.facts, a.problem = a.wanted.Revision, facts, ""
		a.reportExceptions(wanted)
		a.againLater(len(facts.Unclaimed)+len(facts.Unpublished) > 0)
		return
	}
	if ctx.Err() != nil {
		return
	}
	a.fails("cannot apply the wanted state; retrying", a.wanted, err)
}

func (a *Agent) fails(what string, state *payload.CNCI, err error) {
	a.config.Log.Warn(what, "revision", state.Revision, "err", err)
	a.problem = bounded(err.Error())
	a.againLater(true)
}

// againLater waits longer after each failure.
func (a *Agent) againLater(wanting bool) {
	if wanting {
		a.retry = min(max(2*a.retry, firstRetry), lastRetry)
	} else {
		a.retry = 0
	}
	a.repair.Reset(cmp.Or(a.retry, repairEvery))
}

// network is the wanted state in the form of package network.
func (a *Agent) network() network.CNCI {
	w := a.wanted
	wanted := network.CNCI{
		Subnet: network.Subnet{ID: w.Subnet, Tenant: w.Tenant, Key: w.Key, Prefix: w.Prefix, Gateway: w.Gateway, Prefix6: w.Prefix6, Gateway6: w.Gateway6},
		Domain: w.Domain, Blocked: a.config.Blocked, Machines: w.Machines, Lent: w.Lent, Ingress: w.Ingress,
		Standby: w.Standby, Forwarders: w.Forwarders,
		Exceptions: a.ownExceptions(), Services: a.services(), Projects: a.projects(),
	}
	wanted.Subnet.Policy = w.Policy.Unpack()
	for _, m := range w.Mappings {
		wanted.Mappings = append(wanted.Mappings, network.Mapping(m))
	}
	for _, host := range w.Endpoints {
		wanted.Endpoints = append(wanted.Endpoints, network.Endpoint{
			Instance: host.Instance, Name: host.Name, MAC: host.MAC, Addresses: host.Addresses, LoginPort: host.LoginPort, Ports: portsOf(host.Ports),
		})
	}
	return wanted
}

func portsOf(published []payload.EndpointPort) (ports []network.EndpointPort) {
	for _, port := range published {
		ports = append(ports, network.EndpointPort(port))
	}
	return ports
}

// send sends a report. It does not repeat a lost one, because the controller then sends the state
// again.
func (a *Agent) send(ctx context.Context) {
	state := payload.CNCIState{CNCI: a.config.Instance, Revision: a.applied, Underlay: a.facts.Underlay, Problem: a.problem, Connected: a.hasLinked()}
	state.Resolves, state.Enforces = true, true
	for _, u := range a.facts.Unclaimed {
		state.Unclaimed = append(state.Unclaimed, payload.Unclaimed{External: u.External, Problem: bounded(u.Problem)})
	}
	for _, u := range a.facts.Unpublished {
		state.Unpublished = append(state.Unpublished, payload.Unpublished{Port: u.Port.Number, UDP: u.Port.UDP, Problem: bounded(u.Problem)})
	}
	a.probes.report(&state)
	body, err := payload.Encode(state)
	if err == nil {
		limited, cancel := context.WithTimeout(ctx, reportLimit)
		defer cancel()
		err = a.config.Link.Send(limited, ssntp.Frame{Operand: ssntp.ConcentratorState, Payload: body})
	}
	if err != nil && !errors.Is(err, context.Canceled) {
		a.config.Log.Warn("cannot send a report; the controller asks again by repeating the state", "err", err)
	}
}

// bounded shortens a problem so that it can be shown.
func bounded(text string) string { return clip.Bytes(text, 500, "…") }

// Files of an agent's directory.
const (
	StateFile     = "wanted.cbor"      // the newest wanted state, as it was received
	NextStateFile = StateFile + ".new" // exists while StateFile is being replaced
)

// load reads the stored state; nil if there is none.
func load(directory string) (*payload.CNCI, error) {
	path := filepath.Join(directory, StateFile)
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read the stored state: %w: %w", cluster.ErrUnavailable, err)
	}
	state, err := payload.Decode[payload.CNCI](data)
	if err != nil {
		return nil, fmt.Errorf("the stored state %s is damaged; the controller sends it again: %w", path, err)
	}
	return &state, nil
}

// store replaces the stored state atomically. If the state has a policy, the write is also durable,
// so that a power loss cannot revert the security groups.
func store(directory string, state *payload.CNCI) error {
	data, err := payload.Encode(state)
	if err != nil {
		return err
	}
	err = os.MkdirAll(directory, 0o700)
	if err == nil {
		err = statefile.Write(filepath.Join(directory, StateFile), data, state.Policy != nil)
	}
	if err != nil {
		return cluster.DiskFull(directory, fmt.Errorf("store the wanted state: %w: %w", cluster.ErrUnavailable, err))
	}
	return nil
}
