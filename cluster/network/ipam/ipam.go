// Package ipam computes which host numbers of a subnet are free, and where a tenant's next subnet
// goes. It never assigns a number twice, nor the network's, the broadcast or the gateway's address.
// Start reading at [Allocate] and [NextPrefix].
//
// The functions do no I/O and do not modify their arguments: store the result in the same
// transaction in which you read the ranges.
package ipam

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/sorting"
)

const (
	// Gateway is the host number of a subnet's gateway, its CNCI.
	Gateway = 1
	// MaxHosts bounds the instances of a subnet, however large its prefix, because a CNCI's wanted
	// state must fit into one frame.
	MaxHosts = 4000

	firstHost = 2
)

// GatewayOf is the gateway's address in a prefix.
func GatewayOf(prefix netip.Prefix) netip.Addr { return cluster.HostAddress(prefix, Gateway) }

// lastHost is the highest number that can be assigned.
func lastHost(prefix netip.Prefix) uint32 {
	return min(uint32(1)<<(32-prefix.Bits())-2, firstHost+MaxHosts-1)
}

// Capacity is how many instances fit into an IPv4 prefix of at most 30 bits.
func Capacity(prefix netip.Prefix) int { return int(lastHost(prefix)) - firstHost + 1 }

// Used is how many numbers the ranges contain.
func Used(used []cluster.AddressRange) int {
	n := 0
	for _, r := range used {
		n += r.Len()
	}
	return n
}

// Allocate assigns up to n free host numbers of a prefix, the lowest first. taken has the new
// numbers, and after has all numbers in use.
func Allocate(prefix netip.Prefix, used []cluster.AddressRange, n int) (taken, after []cluster.AddressRange) {
	next, last := uint32(firstHost), lastHost(prefix)
	take := func(until uint32) {
		if count := min(uint32(n), until-next); count > 0 {
			taken = append(taken, cluster.AddressRange{First: next, Last: next + count - 1})
			n -= int(count)
		}
	}
	for _, r := range used {
		if n == 0 || next > last {
			break
		}
		if r.First > next {
			take(min(r.First, last+1))
		}
		next = max(next, r.Last+1)
	}
	if n > 0 && next <= last {
		take(last + 1)
	}
	return taken, merge(slices.Concat(used, taken))
}

// AllocateLast assigns the highest free host number of a prefix; false if there is none.
func AllocateLast(prefix netip.Prefix, used []cluster.AddressRange) (host uint32, after []cluster.AddressRange, ok bool) {
	host = lastHost(prefix)
	for _, r := range slices.Backward(used) {
		if r.First <= host && host <= r.Last {
			host = r.First - 1
		}
	}
	if host < firstHost {
		return 0, used, false
	}
	return host, merge(append(slices.Clone(used), cluster.AddressRange{First: host, Last: host})), true
}

// Release releases host numbers. If one of them was not in use, it returns an error and releases
// nothing.
func Release(used []cluster.AddressRange, released ...cluster.AddressRange) ([]cluster.AddressRange, error) {
	after := slices.Clone(used)
	for _, r := range released {
		i := slices.IndexFunc(after, func(u cluster.AddressRange) bool { return u.First <= r.First && r.Last <= u.Last })
		if i < 0 || r.First > r.Last {
			return nil, fmt.Errorf("release host numbers %d to %d: %w: not all of them are in use", r.First, r.Last, cluster.ErrInvalid)
		}
		u := after[i]
		var rest []cluster.AddressRange
		if u.First < r.First {
			rest = append(rest, cluster.AddressRange{First: u.First, Last: r.First - 1})
		}
		if r.Last < u.Last {
			rest = append(rest, cluster.AddressRange{First: r.Last + 1, Last: u.Last})
		}
		after = slices.Replace(after, i, i+1, rest...)
	}
	return after, nil
}

// merge sorts ranges and joins adjacent ones.
func merge(ranges []cluster.AddressRange) []cluster.AddressRange {
	sorting.Sort(ranges, func(a, b cluster.AddressRange) int { return int(int64(a.First) - int64(b.First)) })
	var merged []cluster.AddressRange
	for _, r := range ranges {
		if k := len(merged) - 1; k >= 0 && r.First <= merged[k].Last+1 {
			merged[k].Last = max(merged[k].Last, r.Last)
			continue
		}
		merged = append(merged, r)
	}
	return merged
}

// NextPrefix is the lowest prefix in pool with the given length that overlaps no taken one; false
// if there is none.
func NextPrefix(pool netip.Prefix, bits int, taken []netip.Prefix) (netip.Prefix, bool) {
	sorted := sorting.Sorted(slices.Values(taken), func(a, b netip.Prefix) int { return a.Addr().Compare(b.Addr()) })
	size := uint64(1) << (32 - bits)
	start, end := bounds(pool)
	for candidate := start; candidate+size <= end; {
		blocked := false
		for len(sorted) > 0 {
			first, after := bounds(sorted[0])
			if first >= candidate+size {
				break
			}
			if after > candidate {
				blocked = true
				candidate = (after + size - 1) / size * size
				break
			}
			sorted = sorted[1:]
		}
		if !blocked {
			address := netip.AddrFrom4([4]byte(binary.BigEndian.AppendUint32(nil, uint32(candidate))))
			return netip.PrefixFrom(address, bits), true
		}
	}
	return netip.Prefix{}, false
}

// bounds are the first address of a prefix and the one after its last, as numbers.
func bounds(prefix netip.Prefix) (first, after uint64) {
	base := prefix.Masked().Addr().As4()
	first = uint64(binary.BigEndian.Uint32(base[:]))
	return first, first + 1<<(32-prefix.Bits())
}
