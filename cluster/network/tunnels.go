package network

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/sorting"
	"github.com/ciaocloud/ciao/internal/wait"
)

// Tunnels are those of a node whose network has been applied.
type Tunnels interface {
	// Peers returns the other nodes that share a subnet with this one, in order, and the size of
	// the largest packets between them. The caller must not modify the slice.
	Peers() (peers []netip.Addr, mtu int)
	// Echoes sends all echoes, waits for some time, and sets the number of answers of each.
	Echoes(ctx context.Context, echoes []Echo, patience time.Duration) error
}

// Echo is a number of equal packets that a peer should answer. There are at most MaxEchoes at a
// time.
type Echo struct {
	Peer           netip.Addr
	Size           int // of the IP packets on the underlay; zero is as small as possible
	Sent, Answered int
}

// MaxEchoes is the most that [Tunnels] can tell apart.
const MaxEchoes = 256

// TunnelFault is a tunnel that does not carry tenants' frames.
type TunnelFault struct {
	Peer   netip.Addr
	Cause  cluster.Cause // CauseTunnel or CauseMTU
	MTU    int           // with CauseMTU; zero if it is not known
	Reason string        // what becomes of the packets; it names neither node
}

// A round costs the same however many peers a node has.
const (
	roundTime       = 2 * time.Second
	peersPerRound   = 16 // each gets one large packet
	suspectsInRound = 4  // each gets a burst
	smallInBurst    = 10
	largeInBurst    = 3
	maxSuspects     = 64
)

// commonMTUs are tried when only large packets are lost.
var commonMTUs = []int{8900, 4000, 1500, 1492, 1480, 1460, 1450, 1440, 1420, 1400, 1380, 1360, 1340, 1320, 1300, 1280}

// WatchTunnels tests the tunnels to the node's peers in turn until ctx ends, and calls tell when
// the broken ones have changed. It cannot tell a broken tunnel from a dead peer; the controller
// can.
func WatchTunnels(ctx context.Context, tunnels Tunnels, tell func([]TunnelFault)) {
	w := tunnelWatch{suspects: map[netip.Addr]*suspect{}}
	var told []TunnelFault
	for ctx.Err() == nil {
		echoes := w.plan(tunnels.Peers())
		if len(echoes) == 0 || tunnels.Echoes(ctx, echoes, roundTime) != nil {
			_ = wait.Sleep(ctx, roundTime) // a failure of this node proves nothing about a tunnel
		} else {
			w.judge(echoes)
		}
		if now := w.faults(); !slices.Equal(now, told) {
			told = now
			tell(now)
		}
	}
}

type tunnelWatch struct {
	mtu      int
	round    int
	next     int // index of the peer whose turn it is
	suspects map[netip.Addr]*suspect
}

// suspect is a peer that has missed an echo.
type suspect struct {
	bursts []burst // the latest, oldest first
	tested int     // the round of the last one
	fault  TunnelFault
}

// burst counts the answers of one round.
type burst struct {
	small, large int
	passed       int // the largest of commonMTUs that was answered
}

// plan returns the echoes of the next round.
func (w *tunnelWatch) plan(peers []netip.Addr, mtu int) (echoes []Echo) {
	w.mtu = mtu
	w.round++
	maps.DeleteFunc(w.suspects, func(peer netip.Addr, _ *suspect) bool {
		_, found := slices.BinarySearchFunc(peers, peer, netip.Addr.Compare)
		return !found
	})
	for range min(len(peers), peersPerRound) {
		w.next = (w.next + 1) % len(peers)
		if peer := peers[w.next]; w.suspects[peer] == nil {
			echoes = append(echoes, Echo{Peer: peer, Size: mtu, Sent: 1})
		}
	}
	// Undecided suspects count as twice as overdue, so that dead nodes do not delay them much.
	overdue := func(peer netip.Addr) int {
		s := w.suspects[peer]
		if s.fault.Cause == "" {
			return 2 * (w.round - s.tested)
		}
		return w.round - s.tested
	}
	due := sorting.Sorted(maps.Keys(w.suspects), func(a, b netip.Addr) int { return cmp.Or(overdue(b)-overdue(a), a.Compare(b)) })
	for k, peer := range due {
		s := w.suspects[peer]
		if k >= suspectsInRound {
			if s.fault.Reason == closedReason { // a dead node's return must be noticed at once
				echoes = append(echoes, Echo{Peer: peer, Size: mtu, Sent: 1})
			}
			continue
		}
		s.tested = w.round
		echoes = append(echoes, Echo{Peer: peer, Sent: smallInBurst}, Echo{Peer: peer, Size: mtu, Sent: largeInBurst})
		for _, size := range commonMTUs {
			if size < mtu && s.lastAre(1, burst.narrow) {
				echoes = append(echoes, Echo{Peer: peer, Size: size, Sent: 1})
			}
		}
	}
	return echoes
}

// judge takes the results of a round.
func (w *tunnelWatch) judge(echoes []Echo) {
	bursts := map[netip.Addr]burst{}
	var missed []netip.Addr
	for _, e := range echoes {
		if s := w.suspects[e.Peer]; s == nil || s.tested != w.round {
			if e.Answered > 0 {
				delete(w.suspects, e.Peer)
			} else if s == nil {
				missed = append(missed, e.Peer)
			}
			continue
		}
		b := bursts[e.Peer]
		switch {
		case e.Size == 0:
			b.small = e.Answered
		case e.Size == w.mtu:
			b.large = e.Answered
		case e.Answered > 0:
			b.passed = max(b.passed, e.Size)
		}
		bursts[e.Peer] = b
	}
	for peer, b := range bursts {
		if w.suspects[peer].add(b, w.mtu) {
			delete(w.suspects, peer)
		}
	}
	for _, peer := range missed[:min(len(missed), maxSuspects-len(w.suspects))] {
		w.suspects[peer] = &suspect{fault: TunnelFault{Peer: peer}, tested: w.round}
	}
}

func (w *tunnelWatch) faults() (all []TunnelFault) {
	for _, peer := range slices.SortedFunc(maps.Keys(w.suspects), netip.Addr.Compare) {
		if f := w.suspects[peer].fault; f.Cause != "" {
			all = append(all, f)
		}
	}
	return all
}

const (
	burstSize    = smallInBurst + largeInBurst
	brokenBursts = 3 // in a row without small or large answers make a fault
	lossyBursts  = 5 // over which loss is measured
	lossyPercent = 10
)

func (b burst) lost() int    { return burstSize - b.small - b.large }
func (b burst) silent() bool { return b.lost() == burstSize }
func (b burst) whole() bool  { return b.lost() == 0 }
func (b burst) narrow() bool { return b.large == 0 && b.small >= smallInBurst-1 }

// partial is true of neither a silent nor a narrow burst, so that a short outage is not loss.
func (b burst) partial() bool { return !b.whole() && !b.silent() && !b.narrow() }

// lastAre reports whether there are n bursts, and the last n all match.
func (s *suspect) lastAre(n int, matches func(burst) bool) bool {
	return len(s.bursts) >= n && !slices.ContainsFunc(s.bursts[len(s.bursts)-n:], func(b burst) bool { return !matches(b) })
}

const (
	closedReason = "no packet passes"
	lossyReason  = "many packets are lost"
)

// add counts a burst, and reports whether the peer is no longer suspect. A fault keeps its wording,
// because each change is reported.
func (s *suspect) add(b burst, mtu int) (cleared bool) {
	s.bursts = append(s.bursts[max(0, len(s.bursts)+1-lossyBursts):], b)
	lost, partial, passed := 0, 0, 0
	for _, b := range s.bursts {
		lost, passed = lost+b.lost(), max(passed, b.passed)
		if b.partial() {
			partial++
		}
	}
	set := func(cause cluster.Cause, reason string) {
		s.fault = TunnelFault{Peer: s.fault.Peer, Cause: cause, Reason: reason}
	}
	switch {
	case s.lastAre(brokenBursts, burst.silent):
		set(cluster.CauseTunnel, closedReason)
	case s.lastAre(brokenBursts, burst.narrow):
		set(cluster.CauseMTU, fmt.Sprintf("packets of %d bytes, which is the cluster's MTU, are lost, and smaller ones pass", mtu))
		s.fault.MTU = passed
	case partial >= lossyBursts-1 && lost*100 >= lossyPercent*lossyBursts*burstSize:
		set(cluster.CauseTunnel, lossyReason)
	case s.fault.Reason == closedReason && b.whole():
		return true
	case s.fault.Reason == lossyReason:
		return lost <= 1
	default:
		return s.lastAre(2, burst.whole)
	}
	return false
}
