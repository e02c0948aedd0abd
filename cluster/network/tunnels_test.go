package network_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ciaocloud/ciao/cluster/network"
)

// paths simulates the tunnels to some peers.
type paths struct {
	peers   []netip.Addr
	passes  func(peer netip.Addr, size int) bool
	busiest int // packets in one round
}

func newPaths(peers int, passes func(peer netip.Addr, size int) bool) *paths {
	p := &paths{passes: passes}
	for next := netip.MustParseAddr("10.0.0.1"); len(p.peers) < peers; next = next.Next() {
		p.peers = append(p.peers, next)
	}
	return p
}

func (p *paths) Peers() ([]netip.Addr, int) { return p.peers, 1500 }

func (p *paths) Echoes(_ context.Context, echoes []network.Echo, patience time.Duration) error {
	if len(echoes) > network.MaxEchoes {
		panic("too many echoes")
	}
	sent := 0
	for k, e := range echoes {
		for range e.Sent {
			if sent++; p.passes(e.Peer, e.Size) {
				echoes[k].Answered++
			}
		}
	}
	p.busiest = max(p.busiest, sent)
	time.Sleep(patience)
	return nil
}

// verdict is what WatchTunnels has told at some time.
type verdict struct {
	at     time.Duration
	faults []network.TunnelFault
}

func (p *paths) watch(t *testing.T, d time.Duration) (told []verdict) {
	begun := time.Now()
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	network.WatchTunnels(ctx, p, func(faults []network.TunnelFault) { told = append(told, verdict{time.Since(begun), faults}) })
	return told
}

func TestWatchTunnels(t *testing.T) {
	for name, c := range map[string]struct {
		lasts  time.Duration
		loss   float64
		mtu    int
		says   string        // empty if it is no fault
		within time.Duration // of its beginning, and of its end
	}{
		"closed":         {10 * time.Minute, 1, 1500, "no packet passes", 10 * time.Second},
		"narrow":         {10 * time.Minute, 0, 1410, "packets of 1500 bytes", 10 * time.Second},
		"heavy loss":     {10 * time.Minute, 0.36, 1500, "many packets are lost", 40 * time.Second},
		"a short outage": {5 * time.Second, 1, 1500, "", 0},
		"slight loss":    {time.Hour, 0.01, 1500, "", 0},
	} {
		for seed := range uint64(20) {
			t.Run(fmt.Sprint(name, "/", seed), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					random, from := rand.New(rand.NewPCG(seed, 0)), time.Now().Add(time.Minute)
					p := newPaths(2, func(peer netip.Addr, size int) bool {
						age := time.Since(from)
						return peer.As4()[3] != 2 || age < 0 || age >= c.lasts || size <= c.mtu && random.Float64() >= c.loss
					})
					told := p.watch(t, 2*time.Minute+c.lasts)
					if c.says == "" {
						if len(told) > 0 {
							t.Fatalf("told %v", told)
						}
						return
					}
					if len(told) != 2 || told[0].at > time.Minute+c.within || told[1].at < time.Minute+c.lasts || told[1].at > time.Minute+c.lasts+c.within || told[1].faults != nil {
						t.Fatalf("told %v", told)
					}
					if f := told[0].faults[0]; f.Peer != p.peers[1] || !strings.Contains(f.Reason, c.says) || c.mtu < 1500 && f.MTU != 1400 {
						t.Errorf("the fault is %+v", f)
					}
				})
			})
		}
	}
}

func TestEchoesDoNotGrowWithThePeers(t *testing.T) {
	for name, passes := range map[string]func(netip.Addr, int) bool{
		"healthy": func(netip.Addr, int) bool { return true },
		"narrow":  func(_ netip.Addr, size int) bool { return size <= 1400 },
	} {
		synctest.Test(t, func(t *testing.T) {
			hundred, thousand := newPaths(100, passes), newPaths(1000, passes)
			hundred.watch(t, 10*time.Minute)
			thousand.watch(t, 10*time.Minute)
			t.Logf("%s: at most %d packets a round with 100 peers, and %d with 1,000", name, hundred.busiest, thousand.busiest)
			if limit := map[string]int{"healthy": 16, "narrow": 128}[name]; max(hundred.busiest, thousand.busiest) > limit {
				t.Errorf("%s: a round has more than %d packets", name, limit)
			}
		})
	}
}

func TestDeadPeersDoNotHideABrokenTunnel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		from := time.Now().Add(5 * time.Minute)
		p := newPaths(100, func(peer netip.Addr, _ int) bool {
			n := peer.As4()[3]
			return n > 20 && (n != 77 || time.Now().Before(from))
		})
		told := p.watch(t, 6*time.Minute)
		if last := told[len(told)-1]; !slices.ContainsFunc(last.faults, func(f network.TunnelFault) bool { return f.Peer == p.peers[76] }) {
			t.Errorf("after a minute the faults are %v", last)
		}
	})
}

// The controller blames a tunnel for a fault that outlasts its node's return by 10 s.
func TestReturnOfManyPeersIsNoticedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		back := time.Now().Add(5 * time.Minute)
		told := newPaths(100, func(netip.Addr, int) bool { return !time.Now().Before(back) }).watch(t, 6*time.Minute)
		if last := told[len(told)-1]; last.faults != nil || last.at > 5*time.Minute+4*time.Second {
			t.Errorf("the last verdict is %v", last)
		}
	})
}
