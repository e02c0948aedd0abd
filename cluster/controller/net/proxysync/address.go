package proxysync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/net/route"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// candidate is a node of the ingress. One that is neither working nor failed may still connect.
type candidate struct {
	node            string
	working, failed bool
	evacuated       bool
	holds           bool // it has the address
	blocked         bool // it cannot claim the address
}

// floating chooses the holder of the floating address.
type floating struct {
	patience time.Duration // how long a blocked holder may keep trying
	address  netip.Addr
	holder   string
	former   string    // the last holder that has reported having the address
	giveUp   time.Time // when a blocked holder is replaced; zero unless it is blocked
}

// choose returns the node that should have the address; empty if there is none.
func (f *floating) choose(address netip.Addr, holder string, candidates []candidate, now time.Time) string {
	if address != f.address {
		*f = floating{patience: f.patience, address: address}
	}
	if !address.IsValid() {
		return ""
	}
	present, at := candidate{failed: true}, slices.IndexFunc(candidates, func(c candidate) bool { return c.node == holder })
	if at >= 0 {
		present = candidates[at]
	}
	f.observe(present, now)
	// Rotate the list to start after the holder, so that every node is tried in turn.
	others := slices.DeleteFunc(slices.Concat(candidates[at+1:], candidates[:max(at, 0)]), func(c candidate) bool { return !c.working })
	if len(others) == 0 {
		return present.node
	}
	next := slices.MinFunc(others, func(a, b candidate) int {
		return cmp.Or(falseFirst(a.node != f.former, b.node != f.former), falseFirst(a.evacuated, b.evacuated))
	})
	if present.failed || !f.giveUp.IsZero() && (next.node == f.former || !now.Before(f.giveUp)) {
		return next.node
	}
	return holder
}

func (f *floating) observe(holder candidate, now time.Time) {
	if holder.node != f.holder || holder.holds {
		f.holder, f.giveUp = holder.node, time.Time{}
	}
	switch {
	case holder.holds:
		f.former = holder.node
	case holder.blocked && f.giveUp.IsZero():
		if f.giveUp = now.Add(f.patience); f.former == holder.node {
			f.former = ""
		}
	}
}

// keeps reports whether the former holder should keep the address when it reconnects. If only its
// launcher was down, it still has the address, which has blocked its successor. The address then
// moves back without an outage.
func (f *floating) keeps(node string, r report) bool {
	return node == f.former && !f.giveUp.IsZero() && !r.connected()
}

// placeAddress records which node should have the floating address.
func (l *leader) placeAddress(ctx context.Context, view store.Reader, now time.Time) error {
	settings, reports := l.model.settings, l.reports()
	var candidates []candidate
	for _, id := range settings.Nodes {
		node, _ := state.Nodes.Get(view, id)
		r := reports[id]
		problem, decided := l.problemOf(node, r, now)
		failed := problem != "" || missing(node) || hasBrokenTunnel(node)
		candidates = append(candidates, candidate{
			node:      id,
			working:   decided && !failed,
			failed:    failed,
			evacuated: node.Evacuated,
			holds:     r.status.HoldsAddress,
			blocked:   r.status.AddressProblem != "",
		})
	}
	holder := l.floating.choose(settings.Address, settings.Holder, candidates, now)
	if holder == settings.Holder {
		return nil
	}
	_, err := l.env.Store.Update(ctx, func(tx store.Tx) error {
		row := route.Settings(tx)
		if row.Address != settings.Address || !slices.Equal(row.Nodes, settings.Nodes) {
			return nil // the next round decides
		}
		event := moveEvent(view, row, holder)
		row.Holder = holder
		return errors.Join(state.PutEvent(tx, event), state.Ingress.Put(tx, row))
	})
	l.model.settings.Holder = route.Settings(l.env.Store.Latest()).Holder
	return err
}

func moveEvent(view store.Reader, before cluster.Ingress, holder string) cluster.Event {
	if holder == "" {
		return cluster.Event{}
	}
	from := ""
	if before.Holder != "" {
		from = " from node " + nodeName(view, before.Holder)
	}
	message := fmt.Sprintf("The floating address %s moves%s to node %s.", before.Address, from, nodeName(view, holder))
	return cluster.Event{Severity: cluster.Info, Node: holder, Reason: "IngressAddressMoved", Message: message}
}
