package peer

import (
	"context"
	"net/netip"

	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
)

const reachPath = "/v1/reach"

// Bounds of a ReachRequest.
const (
	MaxReachHosts = 256
	reachMessage  = 32 << 10 // bytes, also of the answer
)

// ReachRequest asks a member for its published ports. See package reach.
type ReachRequest struct {
	// Watch asks to be told when they change.
	Watch bool `json:"watch,omitempty"`
	// Changed says that the sender's own ports have changed.
	Changed bool `json:"changed,omitempty"`
	// Hosts, if there are any, are the members that publish ports of the sender's containers. The
	// answer comes when the receiver's containers reach them.
	Hosts []Ref `json:"hosts,omitempty"`
	// Fresh are those of the hosts that have just published ports.
	Fresh []netip.Addr `json:"fresh,omitempty"`
}

// ReachAnswer has the ports that lead to a member's containers.
type ReachAnswer struct {
	Ports []edgeapi.MemberPort `json:"ports"`
}

// HandleReach adds the route of a ReachRequest. The handler validates it.
func (s *Server) HandleReach(handle func(ctx context.Context, from Ref, r ReachRequest) (ReachAnswer, error)) {
	Handle(s, reachPath, handle)
}

// Reach sends one ReachRequest on a connection of its own.
func (d Dialer) Reach(ctx context.Context, to Ref, request ReachRequest) (ReachAnswer, error) {
	conn, err := d.Open(ctx, to)
	if err != nil {
		return ReachAnswer{}, err
	}
	defer conn.Close()
	return Call[ReachAnswer](ctx, conn, reachPath, request, reachMessage)
}
