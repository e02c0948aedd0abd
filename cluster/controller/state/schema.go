package state

import (
	"cmp"
	"context"
	"net/netip"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/store"
)

// Indexes of the tables.
const (
	ByTenant   = "tenant"
	ByNode     = "node"
	bySubnet   = "subnet"
	ByWorkload = "workload"
	ByName     = "name"
	ByState    = "state"
	ByGroup    = "group" // of instances: see TogetherKey
	ByPool     = "pool"
	ByInstance = "instance"
)

// UsageRow is what a tenant uses. Every transaction that adds or removes an instance of the tenant
// writes it, and so does every other one that must not run beside those (SerializeTenant).
type UsageRow struct {
	Tenant string        `json:"tenant"`
	Usage  cluster.Usage `json:"usage"`
}

// Claim makes a name or number unique. Its key says which, and Owner who has it.
type Claim struct {
	Key   string `json:"key"`
	Owner string `json:"owner"`
}

// RangeRow is an address range of the cluster itself.
type RangeRow struct {
	Name   string       `json:"name"`
	Prefix netip.Prefix `json:"prefix"`
}

// TenantClaim is the key of a tenant's name.
func TenantClaim(name string) string { return "tenant/" + name }

// WorkloadClaim is the key of a workload's name; owner is empty for a public one.
func WorkloadClaim(owner, name string) string { return "workload/" + owner + "/" + name }

// The tables.
var (
	Tenants = store.NewTable("tenants", func(t cluster.Tenant) string { return t.ID },
		store.Index[cluster.Tenant]{Name: ByName, Keys: func(t cluster.Tenant) []string { return []string{t.Name} }})

	Usages = store.NewTable("usage", func(u UsageRow) string { return u.Tenant })

	Claims = store.NewTable("claims", func(c Claim) string { return c.Key })

	Workloads = store.NewTable("workloads", func(w cluster.Workload) string { return w.ID },
		store.Index[cluster.Workload]{Name: ByTenant, Keys: func(w cluster.Workload) []string { return []string{OwnerKey(w.Tenant)} }})

	Images = store.NewTable("images", func(i cluster.Image) string { return i.ID },
		store.Index[cluster.Image]{Name: ByTenant, Keys: func(i cluster.Image) []string { return []string{OwnerKey(i.Tenant)} }})

	SSHKeys = store.NewTable("ssh-keys", func(k cluster.SSHKey) string { return k.ID },
		store.Index[cluster.SSHKey]{Name: ByTenant, Keys: func(k cluster.SSHKey) []string { return []string{k.Tenant} }},
		store.Index[cluster.SSHKey]{Name: ByName, Keys: func(k cluster.SSHKey) []string { return names(k.Tenant, k.Name) }})

	Volumes = store.NewTable("volumes", func(v cluster.Volume) string { return v.ID },
		store.Index[cluster.Volume]{Name: ByTenant, Keys: func(v cluster.Volume) []string { return []string{v.Tenant} }},
		store.Index[cluster.Volume]{Name: ByNode, Keys: func(v cluster.Volume) []string { return known(v.Node) }},
		store.Index[cluster.Volume]{Name: ByInstance, Keys: func(v cluster.Volume) []string { return known(v.Instance) }},
		store.Index[cluster.Volume]{Name: ByName, Keys: func(v cluster.Volume) []string { return names(v.Tenant, v.Name) }},
		store.Index[cluster.Volume]{Name: ByState, Keys: func(v cluster.Volume) []string { return []string{string(v.State)} }})

	Instances = store.NewTable("instances", func(i cluster.Instance) string { return i.ID },
		store.Index[cluster.Instance]{Name: ByTenant, Keys: func(i cluster.Instance) []string { return []string{i.Tenant} }},
		store.Index[cluster.Instance]{Name: ByNode, Keys: func(i cluster.Instance) []string { return known(i.Node) }},
		store.Index[cluster.Instance]{Name: bySubnet, Keys: func(i cluster.Instance) []string { return known(i.Subnet) }},
		store.Index[cluster.Instance]{Name: ByWorkload, Keys: func(i cluster.Instance) []string { return known(i.Workload) }},
		store.Index[cluster.Instance]{Name: ByName, Keys: instanceNames},
		store.Index[cluster.Instance]{Name: ByGroup, Keys: groupsOf},
		store.Index[cluster.Instance]{Name: ByState, Keys: func(i cluster.Instance) []string { return []string{string(i.State)} }})

	Batches = store.NewTable("batches", func(b cluster.Batch) string { return b.ID },
		store.Index[cluster.Batch]{Name: ByTenant, Keys: func(b cluster.Batch) []string { return []string{b.Template.Tenant} }})

	Subnets = store.NewTable("subnets", func(s cluster.Subnet) string { return s.ID },
		store.Index[cluster.Subnet]{Name: ByTenant, Keys: func(s cluster.Subnet) []string { return []string{s.Tenant} }})

	OwnRanges = store.NewTable("ranges", func(r RangeRow) string { return r.Name })

	Nodes = store.NewTable("nodes", func(n cluster.Node) string { return n.ID },
		store.Index[cluster.Node]{Name: ByName, Keys: func(n cluster.Node) []string { return known(ShortHost(n.Hostname)) }})

	Pools = store.NewTable("pools", func(p cluster.Pool) string { return p.ID })

	ExternalIPs = store.NewTable("external-ips", func(e cluster.ExternalIP) string { return e.Address.String() },
		store.Index[cluster.ExternalIP]{Name: ByTenant, Keys: func(e cluster.ExternalIP) []string { return []string{e.Tenant} }},
		store.Index[cluster.ExternalIP]{Name: ByPool, Keys: func(e cluster.ExternalIP) []string { return []string{e.Pool} }},
		store.Index[cluster.ExternalIP]{Name: bySubnet, Keys: func(e cluster.ExternalIP) []string { return known(e.Subnet) }},
		store.Index[cluster.ExternalIP]{Name: ByInstance, Keys: func(e cluster.ExternalIP) []string { return known(e.Instance) }})

	RevocationLists = store.NewTable("revocations", func(r RevocationsRow) string { return r.Key })

	Tokens = store.NewTable("tokens", func(t cluster.Token) string { return t.ID })

	Events = store.NewTable("events", func(e cluster.Event) string { return e.ID },
		store.Index[cluster.Event]{Name: ByTenant, Keys: func(e cluster.Event) []string { return known(e.Tenant) }})
)

// migrations are the changes of what released programs have stored (docs/develop/formats.md).
var migrations = []store.Migration{
	// It only adds a table. The number keeps programs away that would leave that out of a backup.
	{Number: 1, Name: "tokens", Apply: func(context.Context, *store.RawTables) error { return nil }},
	// This number also ends running controllers that would lead without an election.
	{Number: 2, Name: "offices", Apply: func(context.Context, *store.RawTables) error { return nil }},
	// It only adds fields, which an older program would drop from the rows that it writes.
	{Number: 3, Name: "options", Apply: func(context.Context, *store.RawTables) error { return nil }},
}

// Schema is what a store for a controller must be opened with.
func Schema() store.Schema {
	return store.Schema{Migrations: migrations, Tables: []store.AnyTable{
		Tenants, Usages, Claims, Workloads, Instances, Batches, Subnets, Nodes, Events, Restorations, Images, Pools, ExternalIPs, OwnRanges, Volumes, SSHKeys, RevocationLists, Tokens, Offices,
	}}
}

// OwnerKey is the index key of an owner; public workloads and images have none.
func OwnerKey(tenant string) string { return cmp.Or(tenant, "public") }

func known(key string) []string {
	if key == "" {
		return nil
	}
	return []string{key}
}

// instanceNames are the index keys of an instance; CNCIs have none.
func instanceNames(i cluster.Instance) []string {
	if i.IsCNCI() {
		return nil
	}
	return names(i.Tenant, i.Name)
}

// names are the index keys of a name: alone, for operators, and with its tenant.
func names(tenant, name string) []string {
	if name == "" {
		return nil
	}
	return []string{name, tenant + "/" + name}
}
