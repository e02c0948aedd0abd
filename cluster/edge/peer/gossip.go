package peer

import (
	"context"
	"net/netip"

	"github.com/ciaocloud/ciao/cluster/edge/view"
)

// Gossip is either half of a swap.
type Gossip = view.Message[string, netip.Addr]

type swapRequest struct {
	Gossip   Gossip `json:"gossip"`
	DialBack bool   `json:"dial_back,omitempty"`
}

// Swapped is the answer to a swap.
type Swapped struct {
	Gossip *Gossip `json:"gossip"`
	// Undialable means that a dial-back was asked for and failed.
	Undialable bool `json:"undialable,omitempty"`
}

type none struct{}

// Swap exchanges gossip. With dialBack, the other member first tries to connect to this one.
func (c *Conn) Swap(ctx context.Context, out *Gossip, dialBack bool) (Swapped, error) {
	swapped, err := Call[Swapped](ctx, c, swapPath, swapRequest{*out, dialBack}, smallMessage)
	if err != nil {
		return Swapped{}, err
	}
	if swapped.Gossip == nil {
		return Swapped{}, errNonsense
	}
	attribute(swapped.Gossip, c.Ref)
	return swapped, nil
}

func (s *Server) swap(ctx context.Context, from Ref, r swapRequest) (swapped Swapped, err error) {
	translated := attribute(&r.Gossip, from)
	if r.DialBack {
		swapped.Undialable = translated || !s.dialBack(ctx, from)
		r.Gossip.From.Undialable = swapped.Undialable
	}
	swapped.Gossip, err = s.service.Swap(ctx, &r.Gossip)
	return swapped, err
}

// dialBack reports whether a member answers at the source address of its request. It counts as one
// of that member's handshakes.
func (s *Server) dialBack(ctx context.Context, from Ref) bool {
	if !s.limits.handshakes.allow(from.Address, 1) {
		return false
	}
	conn, err := s.dialer.Open(ctx, from)
	if err == nil {
		conn.Close()
	}
	return err == nil
}

// attribute replaces what a sender says of its id and address with what the connection shows. It
// reports whether the address differs, as it does behind NAT.
func attribute(g *Gossip, sender Ref) (translated bool) {
	translated = g.From.Addr != sender.Address
	g.From.ID, g.From.Addr, g.From.Undialable = sender.ID, sender.Address, g.From.Undialable || translated
	return translated
}

// Farewell tells the other member that this one has deleted all containers and leaves the edge.
func (c *Conn) Farewell(ctx context.Context) error {
	_, err := Call[none](ctx, c, farewellPath, none{}, smallMessage)
	return err
}

func (s *Server) farewell(_ context.Context, from Ref, _ none) (none, error) {
	s.service.Farewell(from)
	return none{}, nil
}
