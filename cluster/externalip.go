package cluster

import (
	"iter"
	"net/netip"
	"time"
)

// Pool is a set of addresses of one family on the underlay, which an operator lends to tenants'
// instances. Pools do not overlap.
type Pool struct {
	ID   string `json:"id"`
	Name string `json:"name"`
	// sorted, without overlap; a single address has the full length
	Prefixes []netip.Prefix `json:"prefixes"`
	Lent     int            `json:"lent"` // how many of its addresses tenants hold
	Created  time.Time      `json:"created"`
}

// Addresses yields the addresses that the pool lends, in order. It leaves out the first and the
// last of a range, because they are special if the range is a network of its own (RFC 1122, section
// 3.2.1.3; RFC 4291, section 2.6.1, for the first). Ranges of one or two addresses are lent in full
// (RFC 3021, RFC 6164).
func (p Pool) Addresses() iter.Seq[netip.Addr] {
	return func(yield func(netip.Addr) bool) {
		for _, prefix := range p.Prefixes {
			first, last := lendable(prefix)
			for host := first; host <= last; host++ {
				if !yield(HostAddress(prefix, host)) {
					return
				}
			}
		}
	}
}

// Size is how many addresses the pool lends.
func (p Pool) Size() (n int) {
	for _, prefix := range p.Prefixes {
		first, last := lendable(prefix)
		n += int(last-first) + 1
	}
	return n
}

// lendable are the host numbers of a prefix that are lent.
func lendable(prefix netip.Prefix) (first, last uint32) {
	hosts := prefix.Addr().BitLen() - prefix.Bits()
	last = uint32(1)<<hosts - 1
	if hosts <= 1 {
		return 0, last
	}
	return 1, last - 1
}

// ExternalIPState says where an external IP is between its pool and an instance.
type ExternalIPState string

// States of an external IP.
const (
	ExternalReserved ExternalIPState = "reserved" // the tenant has it, and no instance does
	ExternalMapping  ExternalIPState = "mapping"  // attached; the CNCI has not confirmed it yet
	ExternalMapped   ExternalIPState = "mapped"   // it reaches its instance
	// attached, but it does not reach its instance; retrying
	ExternalFailed ExternalIPState = "failed"
	// detached; the CNCI has not confirmed yet that it released the address
	ExternalUnmapping ExternalIPState = "unmapping"
)

// MaxExternalIPsPerInstance bounds an instance's transaction.
const MaxExternalIPsPerInstance = 32

// ExternalIP is an address of a pool that a tenant holds. The address is its name.
type ExternalIP struct {
	Address netip.Addr `json:"address"`
	Pool    string     `json:"pool"` // id
	Tenant  string     `json:"tenant"`
	// id of the instance that it is attached to, or being detached from
	Instance string          `json:"instance,omitempty"`
	Service  string          `json:"service,omitempty"` // id; in place of Instance
	Subnet   string          `json:"subnet,omitempty"`  // of that instance or service
	State    ExternalIPState `json:"state"`
	// why it is in its state, for the user
	Reason  string    `json:"reason,omitempty"`
	Created time.Time `json:"created"`
}

// Attached says whether it should reach an instance.
func (e ExternalIP) Attached() bool {
	return e.State == ExternalMapping || e.State == ExternalMapped || e.State == ExternalFailed
}

// PrefixText writes a range of addresses; a single address without its length.
func PrefixText(prefix netip.Prefix) string {
	if prefix.IsSingleIP() {
		return prefix.Addr().String()
	}
	return prefix.String()
}
