package web

import (
	"fmt"
	"sync"

	"github.com/ciaocloud/ciao/cluster"
)

// A limit bounds what is open at once. An owner can add users, so a tenant has a bound as well.
type limit struct {
	user, tenant int
	what         string
}

var (
	// Hidden tabs have no stream. The tenant's bound leaves some of its watches for the CLI.
	streamLimit = limit{64, 200, "pages open"}
	// A request holds its form and its page in memory until the browser has read the response.
	requestLimit = limit{32, 64, "requests in progress"}
)

// shares counts what users and tenants have open.
type shares struct {
	mu               sync.Mutex
	byUser, byTenant map[string]int
}

// take counts one more until release is called.
func (s *shares) take(user, tenant string, most limit) (release func(), err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.byUser[user] >= most.user:
		return nil, fmt.Errorf("%w: you have %d %s, which is the limit; try again in a moment", cluster.ErrOverQuota, most.user, most.what)
	case s.byTenant[tenant] >= most.tenant:
		return nil, fmt.Errorf("%w: this tenant has %d %s, which is the limit; try again in a moment", cluster.ErrOverQuota, most.tenant, most.what)
	case s.byUser == nil:
		s.byUser, s.byTenant = map[string]int{}, map[string]int{}
	}
	s.byUser[user]++
	s.byTenant[tenant]++
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		decrement(s.byUser, user)
		decrement(s.byTenant, tenant)
	}, nil
}

func decrement(counts map[string]int, key string) {
	if counts[key]--; counts[key] == 0 {
		delete(counts, key)
	}
}

// share names the tenant towards whose limits the request counts. Operators have their
// own, so that a tenant cannot keep them from its pages. Users without a role have one together.
func (r *request) share() string {
	switch {
	case r.Caller.Operator:
		return "operators"
	case r.Tenant.ID == "" && len(r.Caller.Roles) > 0:
		return r.Caller.Roles[0].Tenant
	}
	return r.Tenant.ID
}
