package container

import (
	"strings"
	"testing"
)

func TestSpoolBudget(t *testing.T) {
	const gib = 1 << 30
	var budget spoolBudget
	claim := func(tenant string, size int64, refusal string) *spoolClaim {
		t.Helper()
		c := &spoolClaim{budget: &budget, tenant: tenant}
		err := c.grow(size, 160*gib+enoughRoom-budget.total)
		if (err == nil) != (refusal == "") || err != nil && !strings.Contains(err.Error(), refusal) {
			t.Errorf("%d bytes for %s: %v; want %q", size, tenant, err, refusal)
		}
		return c
	}
	claim("a", maxSpool+1, "at most 16 GiB")
	first := claim("a", 10*gib, "")
	claim("a", 10*gib, "")
	claim("a", 1, "the tenant's copies")
	for _, tenant := range []string{"b", "c", "d", "e"} {
		claim(tenant, 15*gib, "")
	}
	claim("f", 1, "the node's disk")
	first.release()
	first.release()
	claim("a", 10*gib, "")
	claim("f", 1, "the node's disk")
}
