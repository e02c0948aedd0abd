package reconciler

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/internal/sorting"
	"github.com/ciaocloud/ciao/ssntp"
)

// underlayOf are a node's addresses on the underlay.
func underlayOf(view store.Reader, node string) []netip.Addr {
	row, _ := state.Nodes.Get(view, node)
	return row.Underlay
}

// keptVersions is how many old versions of a subnet's paths are kept. A node that has one of them
// is sent only the changes, any other node everything.
const keptVersions = 16

// paths are what nodes must know of a subnet that they have. They are the same for all, so each
// version, and its difference from each earlier one, is made only once.
type paths struct {
	stale   bool
	present payload.SubnetPaths // version 0: none yet
	earlier []payload.SubnetPaths
	news    map[uint64]payload.SubnetPaths // by the version that they start from
}

// to is what brings a node from a version to the present one; false when it has that already.
func (p *paths) to(version uint64) (payload.SubnetPaths, bool) {
	if version == p.present.Version {
		return p.present.Head(), false
	}
	if news, made := p.news[version]; made {
		return news, true
	}
	i := slices.IndexFunc(p.earlier, func(earlier payload.SubnetPaths) bool { return earlier.Version == version })
	if i < 0 {
		return p.present, true
	}
	news := p.present.NewsTo(p.earlier[i])
	p.news[version] = news
	return news, true
}

// advance makes next the present version, if it differs.
func (p *paths) advance(next payload.SubnetPaths) {
	p.stale = false
	if p.present.Version != 0 {
		if p.present.Same(next) {
			return
		}
		p.earlier = append(p.earlier, p.present)
		p.earlier = p.earlier[max(0, len(p.earlier)-keptVersions):]
	}
	p.present, p.news = next, map[uint64]payload.SubnetPaths{}
}

// pathsOf returns the present paths of a subnet.
func (r *Reconciler) pathsOf(view store.Reader, n *network) *paths {
	if !n.paths.stale {
		return &n.paths
	}
	r.version++
	next := payload.SubnetPaths{
		ID: n.subnet.ID, Tenant: n.subnet.Tenant, Key: n.subnet.Key, Prefix: n.subnet.Prefix, Gateway: n.subnet.Gateway,
		Prefix6: n.subnet.Prefix6, Gateway6: n.subnet.Gateway6, Domain: r.domain, Version: r.version,
	}
	next.Policy = n.security.policy(view, n.subnet).packed
	next.Secured = next.Policy != nil
	ends := map[string]netip.Addr{}
	for _, node := range n.sites() {
		ends[node] = state.IPv4Of(underlayOf(view, node))
	}
	add := func(mac, node string) {
		if end := ends[node]; end.IsValid() {
			next.Neighbours = append(next.Neighbours, payload.Neighbour{MAC: mac, Node: end})
		}
	}
	for id, node := range n.at {
		add(n.endpoints[id].MAC, node)
	}
	forwards := len(n.forwarders()) > 0
	for _, link := range n.subnet.Links {
		add(cluster.HardwareAddress(link.Address), link.Node)
		if forwards {
			add(cluster.ForwarderMAC(link.Address), link.Node)
		}
	}
	add(cluster.HardwareAddress(n.subnet.Gateway), n.cnci.Node)
	sorting.Sort(next.Neighbours, func(a, b payload.Neighbour) int { return cmp.Compare(a.MAC, b.MAC) })
	n.paths.advance(next)
	return &n.paths
}

// attach is what a start says of its subnet: only what the node does not know yet.
func (r *Reconciler) attach(view store.Reader, n *network, node string) payload.SubnetPaths {
	all, told := r.pathsOf(view, n), r.node(node).told
	news, _ := all.to(told[n.subnet.ID])
	told[n.subnet.ID] = all.present.Version
	if news.Policy != nil { // the largest policy and the largest workload do not fit one frame
		r.order(ssntp.Configure, node, payload.Configure{Subnets: []payload.SubnetPaths{news}})
		return news.Head()
	}
	return news
}

// newPaths adds to news what has changed in a subnet, for each node that has it. A node that may
// have missed something is sent the version, and asks if it has another one.
func (r *Reconciler) newPaths(view store.Reader, n *network, news map[string][]payload.SubnetPaths) {
	if !r.linked || !n.cnci.Underlay.IsValid() {
		return
	}
	all := r.pathsOf(view, n)
	for _, node := range n.sites() {
		if _, unreachable := r.silence(node); unreachable {
			continue
		}
		told := r.node(node).told
		if p, differs := all.to(told[n.subnet.ID]); differs || r.doubted[node] {
			told[n.subnet.ID] = all.present.Version
			news[node] = append(news[node], p)
		}
	}
}

// doubt sends a node the versions of its subnets' paths, because it may have missed some.
func (r *Reconciler) doubt(node string) {
	r.doubted[node] = true
	for _, n := range r.networks {
		if n.has(node) {
			n.wake()
		}
	}
}

// resendPaths sends a node everything of subnets of which it has missed something, and repeats the
// starts that failed for want of it.
func (r *Reconciler) resendPaths(node string, body payload.RequestPaths) {
	for _, id := range body.Subnets {
		n := r.networks[id]
		if n == nil || !n.has(node) {
			continue
		}
		delete(r.node(node).told, id)
		n.wake()
		for id, a := range n.agents {
			r.repeatStart(id, a.cnci.Node == node)
		}
		for instance, at := range n.at {
			r.repeatStart(instance, at == node)
		}
	}
}

// repeatStart sends a start again if that was the last command to the instance, and its node is
// concerned.
func (r *Reconciler) repeatStart(instance string, concerned bool) {
	if m := r.memories[instance]; concerned && m != nil && m.last.action == start {
		m.last.sent = noTime
		r.wake(instance)
	}
}

// maxLocationsPerConfigure keeps a Configure well below the size of a frame: a location has at most
// 30 bytes, and the rest of a subnet, without its policy, less than 300.
const (
	maxLocationsPerConfigure = 16384
	locationsPerSubnet       = 10
	locationBytes            = 30
)

// tellPaths sends each node its news in as few messages as possible.
func (r *Reconciler) tellPaths(news map[string][]payload.SubnetPaths) {
	for node, all := range news {
		first, locations := 0, 0
		for i, p := range all {
			size := locationsPerSubnet + len(p.Gone) + len(p.Neighbours) + p.PolicyBytes()/locationBytes
			if locations += size; locations > maxLocationsPerConfigure && i > first {
				r.order(ssntp.Configure, node, payload.Configure{Subnets: all[first:i]})
				first, locations = i, size
			}
		}
		r.order(ssntp.Configure, node, payload.Configure{Subnets: all[first:]})
	}
}
