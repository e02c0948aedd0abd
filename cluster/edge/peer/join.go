package peer

import (
	"context"
	"crypto/x509"
	"errors"
	"net/netip"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	"github.com/ciaocloud/ciao/cluster/edge/view"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// MaxContacts is how many addresses a joining machine is given.
const MaxContacts = 64

type joinRequest struct {
	Secret string `json:"secret"`
}

type joinAnswer struct {
	Authority string       `json:"authority"` // certificate and key in PEM
	Contacts  []netip.Addr `json:"contacts"`
}

var errOtherEdge = errors.New("another CA")

// Join exchanges a token for a new identity and the addresses of some members, contact first. The
// secret is sent only to a server of the CA that the token names. Neither side stores anything.
func (d Dialer) Join(ctx context.Context, contact netip.Addr, token cluster.JoinToken) (*Identity, []netip.Addr, error) {
	d.Identity = nil
	conn, err := d.open(ctx, contact, func(chain []*x509.Certificate) error {
		if certs.PinnedIssuer(chain, token.Authority) == nil {
			return errOtherEdge
		}
		return nil
	})
	switch {
	case ctx.Err() != nil && err != nil:
		return nil, nil, context.Cause(ctx)
	case errors.Is(err, errOtherEdge):
		return nil, nil, edgeapi.Errorf(cluster.ErrPermission,
			"%s is not a member of this token's edge, and was not sent the token; check the address, and create a token there: `ciao edge token`", contact)
	case err != nil:
		return nil, nil, edgeapi.Errorf(cluster.ErrUnavailable,
			"cannot reach a member at %s (%v); check the address, and that firewalls allow TCP port %d", contact, err, edgeapi.Port)
	}
	defer conn.Close()
	answer, err := Call[joinAnswer](ctx, conn, joinPath, joinRequest{token.Secret}, smallMessage)
	if err != nil {
		return nil, nil, cluster.Wrap(err, "join at %s", contact)
	}
	authority, err := certs.ParseAuthority([]byte(answer.Authority))
	if err != nil || certs.Inspect(authority.Certificate).Fingerprint != token.Authority {
		return nil, nil, edgeapi.Errorf(cluster.ErrUnavailable, "%s did not send the CA that the token names; join at another member", contact)
	}
	contacts := []netip.Addr{contact}
	for _, address := range answer.Contacts {
		if len(contacts) < MaxContacts && Reachable(contact, address) && !slices.Contains(contacts, address) {
			contacts = append(contacts, address)
		}
	}
	identity, err := newMember(authority)
	return identity, contacts, err
}

// Usable reports whether an address can be a member's.
func Usable(address netip.Addr) bool {
	return view.Routable(address) || address.IsLoopback() && address.Zone() == "" && !address.Is4In6()
}

// Reachable reports whether the member at one address may dial another that it has only heard of.
// Hearsay must not lead to a machine's loopback interface.
func Reachable(from, to netip.Addr) bool { return Usable(to) && to.IsLoopback() == from.IsLoopback() }

func (s *Server) join(_ context.Context, _ Ref, r joinRequest) (joinAnswer, error) {
	if err := s.dialer.Identity.checkSecret(r.Secret); err != nil {
		return joinAnswer{}, err
	}
	authority, err := s.dialer.Identity.authority.PEM()
	contacts := s.service.Contacts()
	return joinAnswer{string(authority), contacts[:min(len(contacts), MaxContacts)]}, err
}
