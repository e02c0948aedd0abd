package usecase

import (
	"context"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/status/search"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// Operator is the scope that sees everything. Any other scope is the id of a tenant, which sees
// only its own things.
const Operator = state.Operator

// Page is a part of a list in order of ids. A list also returns the After of its next page, which
// is empty at the end.
type Page struct {
	After string
	Limit int // 0 is all
}

// TenantRequest is a tenant to be created.
type TenantRequest struct {
	ID          string // UUID; made up when empty
	Name        string
	SubnetBits  int // 0 is cluster.DefaultSubnetBits
	Permissions cluster.Permissions
	Quota       *cluster.Quota // nil is cluster.NoQuota
}

// TenantUpdate changes what is not nil. SubnetBits applies to new subnets.
type TenantUpdate struct {
	Name        *string
	SubnetBits  *int
	Permissions *cluster.Permissions

	RequireSecondFactor *bool
}

// WorkloadRequest is a workload to be created.
type WorkloadRequest struct {
	Name       string
	Visibility cluster.Visibility // empty: public for the operator, private for a tenant
	Spec       cluster.WorkloadSpec
}

// InstanceRequest asks for instances of one workload.
type InstanceRequest struct {
	// name or id; a tenant's own goes before a public one of the same name
	Workload string
	Count    int               // 0 is 1
	Name     string            // of the one, or the stem of name-1 to name-Count; empty is made up
	Labels   map[string]string // at most 64, keys of 1 to 63 and values of up to 255 bytes
	SSHKeys  []string          // of virtual machines, in addition to the workload's

	Environment map[string]string // extends the workload's

	SSHKeyNames []string // names or ids of keys that the tenant keeps, for the same
	// existing ones of the one instance, beside those of the workload
	Volumes []VolumeAttachment

	Network string // empty is the tenant's default network
	DNSName string // empty is each instance's name
}

// InstanceFilter selects a page of instances in order of ids.
type InstanceFilter struct {
	Page
	search.Filter
	Purge bool // DeleteInstances erases their own data at once
}

// EventFilter selects a page of events. An empty field selects all.
type EventFilter struct {
	Page
	Instance string          // id
	Node     string          // id
	Service  string          // id
	Members  map[string]bool // ids of that service's instances, whose older events do not name it
	Since    time.Time
	Severity cluster.Severity // the minimum
}

// CNCI is the network service of one subnet.
type CNCI struct {
	cluster.Instance
	Network cluster.Subnet
	Standby bool // the subnet's paths do not lead to it
}

// Paged returns one page of a list that is in order of ids; next is empty at the end.
func Paged[T any](all []T, p Page, id func(T) string) (items []T, next string) {
	if p.After != "" {
		start, found := slices.BinarySearchFunc(all, p.After, func(item T, after string) int {
			return strings.Compare(id(item), after)
		})
		if found {
			start++
		}
		all = all[start:]
	}
	if p.Limit > 0 && len(all) > p.Limit {
		all = all[:p.Limit:p.Limit]
		next = id(all[len(all)-1])
	}
	return all, next
}

// scoped yields the rows of a table that belong to a scope.
func scoped[T any](r store.Reader, table *store.Table[T], scope string) iter.Seq[T] {
	if scope == Operator {
		return table.All(r)
	}
	return table.By(r, state.ByTenant, scope)
}

// listed returns one page of what find finds, in order of ids.
func listed[T any](ctx context.Context, c *Controller, p Page, id func(T) string, find func(store.Reader) []T) (list []T, next string, err error) {
	err = c.view(ctx, func(r store.Reader) error { list = find(r); return nil })
	sorting.Sort(list, func(a, b T) int { return strings.Compare(id(a), id(b)) })
	list, next = Paged(list, p, id)
	return list, next, err
}

// checkName adds a problem if the name is not valid.
func checkName(field, name string, problems *cluster.Problems) {
	problems.AddIf(!cluster.ValidName(name), field, "%q must be 1 to 63 lower-case letters, digits and hyphens, with no hyphen at either end", name)
}
