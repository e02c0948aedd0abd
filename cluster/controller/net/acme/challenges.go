package acme

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	protocol "github.com/mholt/acmez/v3/acme"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

const (
	proxiesDeadline = 30 * time.Second
	// propagation is the longest wait for a TXT record to appear.
	propagation = 2 * time.Minute
)

var validToken = lazyregexp.New(`^[A-Za-z0-9_-]{1,128}$`)

// authorize proves control of one of the order's names, unless its authorization is still valid.
func (a *attempt) authorize(ctx context.Context, url string, names []string) error {
	authorization, err := a.session.GetAuthorization(ctx, a.account, url)
	if err != nil || authorization.Status == protocol.StatusValid {
		return err
	}
	kind, present := protocol.ChallengeTypeHTTP01, a.presentHTTP
	if a.dns {
		kind, present = protocol.ChallengeTypeDNS01, a.presentDNS
	}
	n := slices.IndexFunc(authorization.Challenges, func(c protocol.Challenge) bool { return c.Type == kind })
	if n < 0 || !validToken.MatchString(authorization.Challenges[n].Token) || !slices.Contains(names, authorization.IdentifierValue()) {
		return fmt.Errorf("%w: it offers no %s challenge for the name", errAnswer, kind)
	}
	challenge := authorization.Challenges[n]
	err = present(ctx, challenge)
	if err == nil && challenge.Status == protocol.StatusPending { // an interrupted order may have begun it
		_, err = a.session.InitiateChallenge(ctx, a.account, challenge)
	}
	if err == nil {
		authorization, err = a.session.PollAuthorization(ctx, a.account, authorization)
	}
	if problem, ok := errors.AsType[protocol.Problem](err); ok && authorization.Status == protocol.StatusInvalid {
		err = validationError{problem}
	}
	// A wildcard's two challenges have one record name, and some hooks keep only one value for it.
	return errors.Join(err, a.removeRecord(ctx, a.order.ID))
}

// presentHTTP returns when all working proxies answer the challenge.
func (a *attempt) presentHTTP(ctx context.Context, challenge protocol.Challenge) error {
	err := a.update(ctx, func(tx store.Tx) error {
		c, err := state.HostCertificates.Get(tx, a.order.Name)
		if err != nil || c.Tenant != a.order.Payer {
			return fmt.Errorf("%w: the name is no longer this tenant's", cluster.ErrConflict)
		}
		c.Challenge = cluster.HTTPChallenge{Token: challenge.Token, Authorization: challenge.KeyAuthorization}
		return state.HostCertificates.Put(tx, c)
	})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, a.scaled(proxiesDeadline))
	defer cancel()
	lacks := func(node cluster.IngressNode) bool { return !slices.Contains(node.Challenges, challenge.Token) }
	for range a.env.Store.Watch(ctx, store.WatchOptions{Buffer: 1, Tables: []string{state.IngressNodes.Name()}}) {
		if nodes := proxies(a.env.Store.Latest()); len(nodes) > 0 && !slices.ContainsFunc(nodes, lacks) {
			return nil
		}
	}
	return errProxies
}

// presentDNS runs the hook, and waits until the record is visible. It continues if the record never
// appears, because the CA may ask other DNS servers.
func (a *attempt) presentDNS(ctx context.Context, challenge protocol.Challenge) error {
	record := state.ACMERecord{Name: a.followAliases(ctx, challenge.DNS01TXTRecordName()+"."), Value: challenge.DNS01KeyAuthorization()}
	if err := a.update(ctx, func(tx store.Tx) error { return setRecord(tx, a.order.ID, record) }); err != nil {
		return err
	}
	if err := a.runHook(ctx, "present", record); err != nil {
		return err
	}
	waiting, cancel := context.WithTimeout(ctx, a.scaled(propagation))
	defer cancel()
	for servers := a.nameServersOf(waiting, record.Name); waiting.Err() == nil && !a.published(waiting, servers, record); {
		loop.Sleep(waiting, 2*time.Second)
	}
	return ctx.Err()
}

// removeRecord runs the hook's cleanup for an order's TXT record, if it has one. A failure is
// reported and not repeated. If ctx ends first, the record stays in the row for a later round.
func (m *manager) removeRecord(ctx context.Context, id string) error {
	order, _ := state.ACMEOrders.Get(m.env.Store.Latest(), id)
	if order.Record.Name == "" {
		return nil
	}
	var event cluster.Event
	if err := m.runHook(ctx, "cleanup", order.Record); ctx.Err() != nil {
		return ctx.Err()
	} else if err != nil {
		event = operatorEvent("remove the TXT record "+order.Record.Name, err)
	}
	return m.update(ctx, func(tx store.Tx) error {
		return errors.Join(setRecord(tx, id, state.ACMERecord{}), state.PutEvent(tx, event))
	})
}

func setRecord(tx store.Tx, id string, record state.ACMERecord) error {
	order, err := state.ACMEOrders.Get(tx, id)
	if err != nil {
		return err
	}
	order.Record = record
	return state.ACMEOrders.Put(tx, order)
}
