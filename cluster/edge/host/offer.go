package host

import (
	"context"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
)

// shortage is a request that the scheduler refused although the quota allowed it. A tenant cannot
// see the node, so this is how the host learns that other tenants or a fault have taken its room.
type shortage struct {
	need  cluster.Resources
	until time.Time
}

// shortageLasts is how long the offer stays below a refused request.
const shortageLasts = 10 * time.Second

func (h *Host) noteShortage(instances []api.Instance) {
	var need cluster.Resources
	for _, i := range instances {
		need = need.Add(cluster.Resources{CPU: cpuOf(i.VCPUs), MemoryMiB: i.MemoryMiB})
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.shortage = shortage{need, time.Now().Add(h.scaled(shortageLasts))}
}

func cpuOf(vcpus float64) cluster.CPU { return cluster.CPU(math.Round(vcpus * float64(cluster.VCPU))) }

// Offer implements [edgeapi.Host].
func (h *Host) Offer(ctx context.Context) (edgeapi.Offer, error) {
	offer, err := h.unused(ctx)
	if err != nil {
		return offer, err
	}
	cncis, err := h.client.CNCIs(ctx)
	broken := slices.ContainsFunc(cncis, func(c api.CNCI) bool { return c.State == cluster.Missing || c.State == cluster.Failed })
	if _, containers := h.ledger.open(); err != nil || broken || containers >= maxContainers || h.ledger.full() {
		offer.Free = cluster.Resources{}
		return offer, unavailable(err)
	}
	// CNCIs count against the machine's memory, but not against the quota. Config.Machine already
	// allows for one CNCI.
	used := offer.Total.MemoryMiB - offer.Free.MemoryMiB + cnciMemoryMiB*int64(max(0, len(cncis)-1))
	offer.Free.MemoryMiB = max(0, min(offer.Free.MemoryMiB, h.config.Machine.MemoryMiB-used))
	h.mu.Lock()
	short := h.shortage
	h.mu.Unlock()
	switch {
	case time.Now().After(short.until):
	case int64(short.need.CPU)*offer.Total.MemoryMiB > short.need.MemoryMiB*int64(offer.Total.CPU):
		offer.Free.CPU = min(offer.Free.CPU, short.need.CPU-1) // the larger share is the likelier cause
	default:
		offer.Free.MemoryMiB = min(offer.Free.MemoryMiB, short.need.MemoryMiB-1)
	}
	return offer, nil
}

// unused returns the lesser of quota and machine, and how much of it the tenant does not use.
func (h *Host) unused(ctx context.Context) (edgeapi.Offer, error) {
	offer := edgeapi.Offer{Total: h.config.Machine, CPUClass: h.config.CPUClass}
	quota, err := h.client.Quota(ctx, edgeapi.Tenant)
	if err != nil {
		return offer, unavailable(err)
	}
	full := false
	for _, item := range quota.Items {
		limit, err := strconv.ParseInt(item.Limit, 10, 32)
		if err != nil { // unlimited, or more than any machine has
			limit = math.MaxInt32
		}
		switch item.Name {
		case api.QuotaVCPUs:
			if err == nil { // an explicit offer may overcommit
				offer.Total.CPU *= cluster.CPU(cluster.DefaultOvercommit().CPU)
			}
			offer.Total.CPU = min(offer.Total.CPU, cluster.CPU(limit)*cluster.VCPU)
			offer.Free.CPU = max(0, offer.Total.CPU-cpuOf(item.Used))
		case api.QuotaMemoryMiB:
			offer.Total.MemoryMiB = min(offer.Total.MemoryMiB, limit)
			offer.Free.MemoryMiB = max(0, offer.Total.MemoryMiB-int64(item.Used))
		case api.QuotaInstances:
			full = int64(item.Used) >= limit
		}
	}
	if full {
		offer.Free = cluster.Resources{}
	}
	return offer, nil
}
