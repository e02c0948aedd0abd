package quota

import (
	"math"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
)

func TestCap(t *testing.T) {
	asked := cluster.Limits{VCPUs: 2500, MemoryMiB: 2048}
	for name, c := range map[string]struct {
		change func(*cluster.Quota)
		want   cluster.Limits
	}{
		"no quota":              {func(*cluster.Quota) {}, asked},
		"huge":                  {func(q *cluster.Quota) { q.VCPUs, q.MemoryMiB = math.MaxInt64, math.MaxInt64 }, asked},
		"for one instance":      {func(q *cluster.Quota) { q.InstanceVCPUs, q.InstanceMemoryMiB = 2, 512 }, cluster.Limits{VCPUs: 2000, MemoryMiB: 512}},
		"for the tenant":        {func(q *cluster.Quota) { q.VCPUs, q.MemoryMiB = 1, 256 }, cluster.Limits{VCPUs: 1000, MemoryMiB: 256}},
		"below the reservation": {func(q *cluster.Quota) { q.VCPUs, q.InstanceMemoryMiB = 0, 64 }, cluster.Limits{VCPUs: 100, MemoryMiB: 128}},
	} {
		q := cluster.NoQuota()
		c.change(&q)
		spec := cluster.WorkloadSpec{Kind: cluster.KindContainer, Image: "a", Requirements: cluster.Requirements{VCPUs: 100, Limits: asked}}.WithDefaults()
		spec.ShmMiB = 1024
		if got := Cap(q, spec); got.Requirements.Limits != c.want || got.Validate() != nil {
			t.Errorf("%s: got %+v, want %+v; %v", name, got.Requirements.Limits, c.want, got.Validate())
		}
	}
}
