package peer

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
)

// A Conn is the other member's Host. It ignores the asker, whom the certificate names.
var _ edgeapi.Host = (*Conn)(nil)

// StatusWait is the longest that Status waits for containers to start. It stays below the deadline
// of a caller with another scale.
func (s Scale) StatusWait() time.Duration { return min(s.Of(5*time.Second), callTimeout*2/3) }

// maxVolumes bounds the volumes that are kept of a status.
const maxVolumes = 16

var errMalformed = edgeapi.Errorf(cluster.ErrInvalid, "the placement id or the name is malformed")

// Offer implements edgeapi.Host.
func (c *Conn) Offer(ctx context.Context) (edgeapi.Offer, error) {
	offer, err := Call[edgeapi.Offer](ctx, c, offerPath, none{}, smallMessage)
	if offer.CPUClass != edgeapi.High {
		offer.CPUClass = edgeapi.Low
	}
	return offer, err
}

func (s *Server) offer(ctx context.Context, _ Ref, _ none) (edgeapi.Offer, error) {
	return s.service.Host.Offer(ctx)
}

type placeRequest struct {
	Placement edgeapi.Placement `json:"placement"`
	Gossip    *Gossip           `json:"gossip,omitempty"`
}

type placeAnswer struct {
	Accepted bool             `json:"accepted,omitempty"`
	Refusal  *edgeapi.Refusal `json:"refusal,omitempty"`
	Gossip   *Gossip          `json:"gossip,omitempty"`
}

// Place implements edgeapi.Host.
func (c *Conn) Place(ctx context.Context, _ string, p edgeapi.Placement) error {
	_, err := c.PlaceAndSwap(ctx, p, nil)
	return err
}

// PlaceAndSwap is Place with a swap in the same request. The reply, which may be nil, comes with an
// acceptance or a refusal, and shows the host's room after it.
func (c *Conn) PlaceAndSwap(ctx context.Context, p edgeapi.Placement, out *Gossip) (*Gossip, error) {
	a, err := Call[placeAnswer](ctx, c, placePath, placeRequest{p, out}, smallMessage)
	if err != nil {
		return nil, err
	}
	if a.Accepted == (a.Refusal != nil) {
		return nil, errNonsense
	}
	if a.Gossip != nil {
		attribute(a.Gossip, c.Ref)
	}
	if a.Refusal != nil {
		a.Refusal.Reason = clean(a.Refusal.Reason)
		return a.Gossip, a.Refusal
	}
	return a.Gossip, nil
}

func (s *Server) place(ctx context.Context, from Ref, r placeRequest) (a placeAnswer, err error) {
	if err := r.Placement.Validate(); err != nil {
		return placeAnswer{Refusal: &edgeapi.Refusal{Reason: clean(err.Error()), Invalid: true}}, nil
	}
	err = s.service.Place(ctx, from, r.Placement)
	refusal, refused := errors.AsType[*edgeapi.Refusal](err)
	switch {
	case refused:
		a.Refusal = &edgeapi.Refusal{Reason: clean(refusal.Reason), Invalid: refusal.Invalid}
	case err != nil:
		return a, err
	}
	a.Accepted = !refused
	if r.Gossip != nil {
		attribute(r.Gossip, from)
		a.Gossip, _ = s.service.Swap(ctx, r.Gossip) // the decision stands without it
	}
	return a, nil
}

type statusRequest struct {
	Placement string `json:"placement"`
	Wait      bool   `json:"wait,omitempty"`
}

// statusAnswer is a struct so that an empty list is still a result.
type statusAnswer struct {
	Containers []edgeapi.Status `json:"containers"`
}

// Status implements edgeapi.Host. It waits for at most [Scale.StatusWait].
func (c *Conn) Status(ctx context.Context, _, placement string, wait bool) ([]edgeapi.Status, error) {
	a, err := Call[statusAnswer](ctx, c, statusPath, statusRequest{placement, wait}, edgeapi.MaxMessage)
	if err != nil {
		return nil, err
	}
	if len(a.Containers) > edgeapi.MaxContainers {
		return nil, errNonsense
	}
	for i := range a.Containers {
		s := &a.Containers[i]
		if !plausible(s) {
			return nil, errNonsense
		}
		s.ID, s.Reason, s.Image, s.Member = clean(s.ID), clean(s.Reason), clean(s.Image), c.Address
		s.Volumes = slices.Clone(s.Volumes[:min(len(s.Volumes), maxVolumes)])
		for j, path := range s.Volumes {
			s.Volumes[j] = clean(path)
		}
	}
	return a.Containers, nil
}

func plausible(s *edgeapi.Status) bool {
	return cluster.ValidName(s.Name) && cluster.ValidName(s.State) && len(s.Ports) <= cluster.MaxPorts+cluster.MaxNamedPorts &&
		!slices.ContainsFunc(s.Ports, func(p edgeapi.PublishedPort) bool {
			return min(p.Port, p.Published) < 0 || max(p.Port, p.Published) >= 1<<16 || p.Protocol != cluster.TCP && p.Protocol != cluster.UDP
		})
}

func (s *Server) status(ctx context.Context, from Ref, r statusRequest) (statusAnswer, error) {
	if !cluster.ValidID(r.Placement) {
		return statusAnswer{}, errMalformed
	}
	if r.Wait {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, s.dialer.Scale.StatusWait())
		defer cancel()
	}
	containers, err := s.service.Host.Status(ctx, from.ID, r.Placement, r.Wait)
	return statusAnswer{containers}, err
}

// Stop implements edgeapi.Host.
func (c *Conn) Stop(ctx context.Context, _ string, stop edgeapi.Stop) error {
	_, err := Call[none](ctx, c, stopPath, stop, smallMessage)
	return err
}

func (s *Server) stop(ctx context.Context, from Ref, stop edgeapi.Stop) (none, error) {
	if !cluster.ValidID(stop.Placement) || !cluster.ValidName(stop.Name) {
		return none{}, errMalformed
	}
	return none{}, s.service.Host.Stop(ctx, from.ID, stop)
}
