package view

import (
	"net/netip"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
)

// maxAmount bounds the millicores and MiB of a Room: a million CPUs, or a PiB.
const maxAmount = 1 << 30

// Room is what a member has free, or what a request needs.
type Room struct {
	MilliCPUs int32 `json:"millicpus"`
	MemoryMiB int32 `json:"memory_mib"`
	High      bool  `json:"high,omitempty"` // CPU class
}

// RoomOf converts an offer or a request. Disk space is not gossiped: the host checks it.
func RoomOf(r cluster.Resources, class edgeapi.CPUClass) Room {
	return Room{
		MilliCPUs: int32(min(max(r.CPU, 0), maxAmount)),
		MemoryMiB: int32(min(max(r.MemoryMiB, 0), maxAmount)),
		High:      class == edgeapi.High,
	}
}

// Resources returns the amounts of r.
func (r Room) Resources() cluster.Resources {
	return cluster.Resources{CPU: cluster.CPU(r.MilliCPUs), MemoryMiB: int64(r.MemoryMiB)}
}

// Class returns the CPU class of r.
func (r Room) Class() edgeapi.CPUClass {
	if r.High {
		return edgeapi.High
	}
	return edgeapi.Low
}

// Holds reports whether need fits into r.
func (r Room) Holds(need Room) bool {
	return r.MilliCPUs >= need.MilliCPUs && r.MemoryMiB >= need.MemoryMiB && (r.High || !need.High)
}

// Minus returns what is left of r after need is taken from it.
func (r Room) Minus(need Room) Room {
	r.MilliCPUs = max(r.MilliCPUs-need.MilliCPUs, 0)
	r.MemoryMiB = max(r.MemoryMiB-need.MemoryMiB, 0)
	return r
}

func (r Room) valid() bool {
	return uint32(r.MilliCPUs) <= maxAmount && uint32(r.MemoryMiB) <= maxAmount
}

// Entry describes one member. I is the type of ids and A the type of addresses.
type Entry[I, A comparable] struct {
	ID   I    `json:"id"`
	Addr A    `json:"addr"`
	Room Room `json:"room"`
	// CPUs is the most whole CPUs that the member has had free: an estimate of its size.
	CPUs uint8 `json:"cpus,omitempty"`
	// AgeMillis is the time since the member itself issued the entry. Members exchange ages and
	// never times, so their clocks need not agree.
	AgeMillis uint32 `json:"age_ms,omitempty"`
	// Undialable means that the member reaches others but none reaches it. It hosts nothing for
	// them.
	Undialable bool `json:"undialable,omitempty"`
}

// Message is either half of a swap.
type Message[I, A comparable] struct {
	From    Entry[I, A]   `json:"from"`
	Entries []Entry[I, A] `json:"entries,omitempty"` // at most SwapSize-1 are read
	// Want asks for entries that hold this much, in preference to random ones.
	Want Room `json:"want,omitzero"`
}

// Routable reports whether a is a unicast address that can lead to another machine. It rejects
// loopback, link-local, multicast, broadcast, reserved and unspecified addresses, zones, and
// IPv4-mapped addresses, which would give one machine two spellings.
func Routable(a netip.Addr) bool {
	if a.Is4() && (a.As4()[0] == 0 || a.As4()[0] >= 240) {
		return false
	}
	return a.IsGlobalUnicast() && !a.Is4In6() && a.Zone() == ""
}
