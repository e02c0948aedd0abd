package edgesim

import (
	"encoding/json"
	"net/netip"
	"strings"

	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	"github.com/ciaocloud/ciao/cluster/edge/view"
)

// Report is what was measured after the warm-up.
type Report struct {
	Members         int     `json:"members"`
	WarmUpSeconds   float64 `json:"warm_up_seconds"`
	DurationSeconds float64 `json:"duration_seconds"`
	// The use that was reached, as a mean over time. Memory is 0 unless it is counted.
	CPUUsePercent    float64 `json:"cpu_use_percent"`
	MemoryUsePercent float64 `json:"memory_use_percent"`
	// MaxUsePercent is a use above which no scheduler can place all requests, because some size
	// runs out of members that are large enough.
	MaxUsePercent float64 `json:"max_use_percent"`

	Placements
	// HalvesAtOncePercent is AtOncePercent for each half of the measurement. They differ only by
	// chance if the warm-up was long enough.
	HalvesAtOncePercent [2]float64 `json:"halves_at_once_percent"`
	Sizes               []Size     `json:"sizes"`

	// Gossip and joins: what one member sends per second. Bytes are JSON, without HTTP and TLS.
	UpkeepMessages float64 `json:"upkeep_messages"`
	UpkeepBytes    float64 `json:"upkeep_bytes"`

	// The entries that members would use, in a sample of the views.
	DeadEntriesPercent  float64 `json:"dead_entries_percent"`  // their member is gone
	StaleEntriesPercent float64 `json:"stale_entries_percent"` // dead, or their room has changed
	EntryAgeSeconds     float64 `json:"entry_age_seconds"`     // mean
}

// Placements sums up requests.
type Placements struct {
	Requests      int64   `json:"requests"`
	AtOncePercent float64 `json:"at_once_percent"` // placed in the first pass of the search
	PlacedPercent float64 `json:"placed_percent"`  // placed before the search gave up
	// Each request that was not placed at once has one of three causes.
	NoRoomPercent float64 `json:"no_room_percent"` // no member had room
	// ScarcePercent covers requests for which some members had room, but at least as many earlier
	// requests of the same size were waiting.
	ScarcePercent float64 `json:"scarce_percent"`
	MissedPercent float64 `json:"missed_percent"` // there was room to spare, and the search missed it
	// Messages are the requests, answers and dials to dead members of all searches, failed ones
	// included, divided by the containers that were placed.
	Messages float64 `json:"messages_per_deployment"`
}

// Size is the outcome of the requests of one size.
type Size struct {
	CPUs      int              `json:"cpus"`
	MemoryMiB int              `json:"memory_mib"`
	CPUClass  edgeapi.CPUClass `json:"cpu_class"`
	Placements
}

// measurement holds the sums that are taken at each tick.
type measurement struct {
	ticks                int64
	cpuUse, memoryUse    float64
	entries, dead, stale int64
	ageMillis            int64
	firstHalf            outcomes
	known                []view.Known[id, id]
}

func (w *world) upkeepNetworks() []*network {
	all := []*network{&w.serial}
	for i := range w.shards {
		all = append(all, &w.shards[i].network)
	}
	return all
}

func (w *world) resetUpkeep() {
	for _, n := range w.upkeepNetworks() {
		n.sent = traffic{}
	}
}

func (w *world) sample(m *measurement) {
	const viewsPerTick = 32
	m.ticks++
	cpus, memory := w.use(amount{})
	m.cpuUse += cpus
	m.memoryUse += memory
	if w.now <= w.config.WarmUp+w.config.Duration/2 {
		m.firstHalf = w.total()
	}
	for range min(viewsPerTick, len(w.views)) {
		m.known = w.views[w.random.IntN(len(w.views))].Members(w.now, m.known[:0])
		for _, k := range m.known {
			if k.Silent {
				continue
			}
			m.entries++
			m.ageMillis += int64(k.AgeMillis)
			if !w.alive(k.ID) {
				m.dead++
			} else if w.members[k.ID.index()].free != k.Room {
				m.stale++
			}
		}
	}
}

func (w *world) total() (sum outcomes) {
	for _, o := range w.outcomes {
		sum.requests += o.requests
		sum.atOnce += o.atOnce
		sum.later += o.later
		sum.noRoom += o.noRoom
		sum.scarce += o.scarce
		sum.missed += o.missed
		sum.messages += o.messages
	}
	return sum
}

func (w *world) report(m *measurement) Report {
	var upkeep traffic
	for _, n := range w.upkeepNetworks() {
		upkeep.messages += n.sent.messages
		upkeep.bodies += n.sent.bodies
		upkeep.entries += n.sent.entries
	}
	// Searches that are under way end first, so that their messages and outcomes count.
	for len(w.waiting) > 0 {
		w.now += tick
		w.resume()
	}

	all, memberSeconds := w.total(), int64(len(w.members))*int64(w.config.Duration.Seconds())
	r := Report{
		Members:          len(w.members),
		WarmUpSeconds:    w.config.WarmUp.Seconds(),
		DurationSeconds:  w.config.Duration.Seconds(),
		CPUUsePercent:    100 * m.cpuUse / float64(m.ticks),
		MemoryUsePercent: 100 * m.memoryUse / float64(m.ticks),
		MaxUsePercent:    100 * maxUse(w.needs[:]),
		Placements:       all.placements(),
		HalvesAtOncePercent: [2]float64{
			100 * ratio(m.firstHalf.atOnce, m.firstHalf.requests),
			100 * ratio(all.atOnce-m.firstHalf.atOnce, all.requests-m.firstHalf.requests),
		},
		UpkeepMessages:      ratio(upkeep.messages, memberSeconds),
		UpkeepBytes:         ratio(upkeep.bytes(), memberSeconds),
		DeadEntriesPercent:  100 * ratio(m.dead, m.entries),
		StaleEntriesPercent: 100 * ratio(m.dead+m.stale, m.entries),
		EntryAgeSeconds:     ratio(m.ageMillis, m.entries) / 1000,
	}
	for i, o := range w.outcomes {
		need := w.needs[i]
		r.Sizes = append(r.Sizes, Size{
			CPUs:       int(need.MilliCPUs / 1000),
			MemoryMiB:  int(need.MemoryMiB),
			CPUClass:   need.Class(),
			Placements: o.placements(),
		})
	}
	return r
}

func (o outcomes) placements() Placements {
	return Placements{
		Requests:      o.requests,
		AtOncePercent: 100 * ratio(o.atOnce, o.requests),
		PlacedPercent: 100 * ratio(o.atOnce+o.later, o.requests),
		NoRoomPercent: 100 * ratio(o.noRoom, o.requests),
		ScarcePercent: 100 * ratio(o.scarce, o.requests),
		MissedPercent: 100 * ratio(o.missed, o.requests),
		Messages:      ratio(o.messages, max(o.atOnce+o.later, 1)),
	}
}

func ratio(a, b int64) float64 {
	if b == 0 {
		return 0
	}
	return float64(a) / float64(b)
}

// bytes returns the size of the traffic in the daemon's encoding, with typical values in each
// entry.
func (t traffic) bytes() int64 {
	entry := view.Entry[string, netip.Addr]{
		ID:        strings.Repeat("0", 32),
		Addr:      netip.MustParseAddr("198.51.100.100"),
		Room:      low(2, 1024),
		CPUs:      4,
		AgeMillis: 30000,
	}
	size := func(entries ...view.Entry[string, netip.Addr]) int64 {
		text, _ := json.Marshal(view.Message[string, netip.Addr]{From: entry, Entries: entries})
		return int64(len(text))
	}
	each := size(entry, entry) - size(entry)
	return t.bodies*(size(entry)-each) + t.entries*each
}
