package container

import (
	"fmt"
	"sync"

	"github.com/ciaocloud/ciao/cluster"
)

// Bounds of the temporary files of copies. The shares are of the space that would be free without
// these files.
const (
	maxSpool    = 16 << 30 // bytes of one copy
	tenantShare = 8        // an eighth
	nodeShare   = 2        // half
)

// spoolBudget counts the bytes in the temporary files of a node. The zero value is ready.
type spoolBudget struct {
	mu      sync.Mutex
	total   int64
	tenants map[string]int64
}

// spoolClaim is one temporary file's part of a budget.
type spoolClaim struct {
	budget *spoolBudget
	tenant string
	size   int64
}

// grow claims more bytes of a disk that has so many free.
func (c *spoolClaim) grow(more, free int64) error {
	b := c.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	const remedy = "copy fewer files at a time, or use `ciao exec` with tar"
	switch space := free + b.total - enoughRoom; {
	case c.size+more > maxSpool:
		return fmt.Errorf("%w: a copy to or from a container has at most %d GiB; %s", cluster.ErrTooLarge, maxSpool>>30, remedy)
	case b.tenants[c.tenant]+more > space/tenantShare:
		return fmt.Errorf("%w: the tenant's copies may take %d MiB of this node's disk at one time; %s", cluster.ErrNoCapacity, max(0, space/tenantShare>>20), remedy)
	case b.total+more > space/nodeShare:
		return fmt.Errorf("%w: the node's disk has no room for more copies; try again later, or use `ciao exec` with tar", cluster.ErrNoCapacity)
	}
	if b.tenants == nil {
		b.tenants = map[string]int64{}
	}
	c.size, b.total = c.size+more, b.total+more
	b.tenants[c.tenant] += more
	return nil
}

// release returns all bytes of the claim. It may be called again.
func (c *spoolClaim) release() {
	b := c.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	if left := b.tenants[c.tenant] - c.size; left > 0 {
		b.tenants[c.tenant] = left
	} else {
		delete(b.tenants, c.tenant)
	}
	c.size, b.total = 0, b.total-c.size
}
