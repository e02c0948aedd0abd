package acme

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	protocol "github.com/mholt/acmez/v3/acme"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

const (
	orderDeadline = 15 * time.Minute
	maxChain      = 16 << 10 // bytes of PEM
)

// attempt runs one order whose row exists.
type attempt struct {
	*manager
	start
	settings  cluster.Ingress
	addresses []netip.Addr

	session *session
	account protocol.Account
}

// issued is the result of an order.
type issued struct {
	chain, key []byte // PEM
	leaf       *x509.Certificate
	informs    bool // the CA offers renewal information
}

// run leaves the order without an outcome if ctx ends or the store fails. The next round then marks
// it as interrupted.
func (a *attempt) run(ctx context.Context) error {
	a.mu.Lock()
	ended := a.running[a.order.ID] == nil // a round may keep a worker that has just returned
	a.mu.Unlock()
	if ended {
		return nil
	}
	defer func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		delete(a.running, a.order.ID)
	}()
	a.session = a.connect(a.settings)
	defer a.session.close()
	if ok, err := a.open(ctx); !ok {
		return err
	}
	limited, cancel := context.WithTimeout(ctx, a.scaled(orderDeadline))
	defer cancel()
	result, err := a.obtain(limited)
	if ctx.Err() != nil {
		return nil
	}
	return a.update(ctx, func(tx store.Tx) error { return a.record(tx, result, err) })
}

// open logs in. If that fails, the CA has seen no order, so the tenant's budget is refunded.
func (a *attempt) open(ctx context.Context) (ok bool, err error) {
	row, err := state.ACMEAccounts.Get(a.env.Store.Latest(), accountID(a.settings))
	if err != nil {
		return false, err
	}
	var refusal error
	if a.account, refusal = a.logIn(ctx, a.session, row); ctx.Err() != nil {
		return false, nil
	}
	err = a.update(ctx, func(tx store.Tx) error {
		if refusal != nil {
			return errors.Join(pause(tx, a.settings, row, refusal, a.session.demand), state.ACMEOrders.Delete(tx, a.order.ID))
		}
		row, err := state.ACMEAccounts.Get(tx, row.ID)
		if err != nil || row.Backoff.Failures == 0 || isPaused(row, a.settings) {
			return err
		}
		row.Backoff = state.ACMEBackoff{}
		return state.ACMEAccounts.Put(tx, row)
	})
	return refusal == nil && err == nil, err
}

func (a *attempt) obtain(ctx context.Context) (issued, error) {
	names := []string{a.order.Name}
	if isWildcard(a.order.Name) {
		names = append(names, baseName(a.order.Name))
	}
	offers, err := a.session.GetDirectory(ctx)
	if err != nil {
		return issued{}, err
	}
	informs := offers.RenewalInfo != ""
	order, err := a.place(ctx, names, informs)
	if err != nil {
		return issued{}, err
	}
	for _, url := range order.Authorizations {
		if err := a.authorize(ctx, url, names); err != nil {
			return issued{}, err
		}
	}
	key, keyPEM, err := newKey()
	if err != nil {
		return issued{}, err
	}
	request, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{DNSNames: names}, key)
	if err != nil {
		return issued{}, err
	}
	if order, err = a.session.FinalizeOrder(ctx, a.account, order, request); err != nil {
		if order.Error != nil {
			err = *order.Error
		}
		return issued{}, err
	}
	chains, err := a.session.GetCertificateChain(ctx, a.account, order.Certificate)
	if err != nil {
		return issued{}, err
	}
	result, err := verify(chains[0].ChainPEM, keyPEM, names, time.Now())
	result.informs = informs
	return result, err
}

// place creates the order, and names the certificate that it replaces (RFC 9773, section 5).
func (a *attempt) place(ctx context.Context, names []string, informs bool) (protocol.Order, error) {
	var order protocol.Order
	for _, name := range names {
		order.Identifiers = append(order.Identifiers, protocol.Identifier{Type: "dns", Value: name})
	}
	old, _ := state.HostCertificates.Get(a.env.Store.Latest(), a.order.Name)
	if leaf := leafOf(old); leaf != nil && informs && a.order.Renewal {
		replacement := order
		replacement.Replaces, _ = protocol.ARIUniqueIdentifier(leaf) // without it, this is a plain order
		placed, err := a.session.NewOrder(ctx, a.account, replacement)
		// The CA may have forgotten the certificate, or an interrupted order may have replaced it.
		if problem, refused := errors.AsType[protocol.Problem](err); !refused || problem.Type == protocol.ProblemTypeRateLimited {
			return placed, err
		}
	}
	return a.session.NewOrder(ctx, a.account, order)
}

// verify checks that a chain fits the key and the names, and keeps only its certificates.
func verify(chain, key []byte, names []string, now time.Time) (issued, error) {
	pair, err := tls.X509KeyPair(chain, key)
	if err != nil {
		return issued{}, fmt.Errorf("%w: %w", errAnswer, err)
	}
	result := issued{key: key, leaf: pair.Leaf}
	for _, der := range pair.Certificate {
		result.chain = append(result.chain, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
	}
	switch {
	case slices.ContainsFunc(names, func(name string) bool { return !slices.Contains(pair.Leaf.DNSNames, name) }):
		return issued{}, fmt.Errorf("%w: the certificate is for %q", errAnswer, pair.Leaf.DNSNames)
	case !pair.Leaf.NotAfter.After(now):
		return issued{}, fmt.Errorf("%w: the certificate has already expired; check the clocks", errAnswer)
	case len(result.chain) > maxChain:
		return issued{}, fmt.Errorf("%w: the chain has more than %d bytes", errAnswer, maxChain)
	}
	return result, nil
}

// record stores the outcome in the order and, unless another tenant now owns the name, in the
// certificate.
func (a *attempt) record(tx store.Tx, result issued, cause error) error {
	order, err := state.ACMEOrders.Get(tx, a.order.ID)
	if err != nil {
		return err
	}
	c, err := state.HostCertificates.Get(tx, order.Name)
	owned, now := err == nil && c.Tenant == order.Payer, time.Now().UTC()
	var event, detail cluster.Event
	if cause != nil {
		f := orderFailure(cause, a.dns, a.addresses)
		f.demand = a.session.demand
		order.Outcome, order.Backoff = state.ACMEFailed, backOff(order.Backoff, f, digest(a.settings), now, longestHostPause)
		if event = failedEvent(c, f.reason); f.hidden {
			detail = operatorEvent("order the certificate of "+order.Name, cause)
		}
	} else {
		order.Outcome, order.Backoff = state.ACMEIssued, state.ACMEBackoff{}
		c = cluster.HostCertificate{
			Name:      c.Name,
			Tenant:    c.Tenant,
			Domain:    c.Domain,
			Created:   c.Created,
			Chain:     string(result.chain),
			SealedKey: a.env.Keys.SealKey(c.Binding(), result.key),
			Directory: order.Directory,
			NotBefore: result.leaf.NotBefore,
			NotAfter:  result.leaf.NotAfter,
		}
		schedule(&c, result.informs, now)
		message := fmt.Sprintf("the CA has issued a certificate for %s, valid until %s", c.Name, c.NotAfter.Format(time.RFC3339))
		event = cluster.Event{Severity: cluster.Info, Tenant: c.Tenant, Reason: "HostCertificateIssued", Message: message}
	}
	if err := state.ACMEOrders.Put(tx, order); err != nil || !owned {
		return err
	}
	c.Challenge = cluster.HTTPChallenge{}
	return errors.Join(state.HostCertificates.Put(tx, c), state.PutEvent(tx, event), state.PutEvent(tx, detail))
}

// leafOf returns nil for a row without a certificate.
func leafOf(c cluster.HostCertificate) *x509.Certificate {
	block, _ := pem.Decode([]byte(c.Chain))
	if block == nil {
		return nil
	}
	leaf, _ := x509.ParseCertificate(block.Bytes) // it was parsed before it was stored
	return leaf
}
