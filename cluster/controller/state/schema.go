package state

import (
	"context"
	"errors"
	"net/netip"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Indexes of the tables.
const (
	ByTenant   = store.ByOwner
	ByNode     = "node"
	bySubnet   = "subnet"
	ByWorkload = "workload" // of instances: TENANT/WORKLOAD
	ByName     = "name"
	ByState    = "state"
	ByGroup    = "group" // of instances: see TogetherKey
	ByPool     = "pool"
	ByInstance = "instance"
	ByService  = "service"
	ByJob      = "job"

	ByTenantState = "tenant-state" // of instances: TENANT/STATE, with a count
	ByTopic       = "topic"        // of events: see eventsByTopic
)

// UsageRow is what a tenant uses. Every transaction that adds or removes an instance of the tenant
// writes it, and so does every other one that must not run beside those (SerializeTenant).
type UsageRow struct {
	Tenant string        `json:"tenant"`
	Usage  cluster.Usage `json:"usage"`
	// the bounds that differ from the defaults, by the names of Allowances
	Bounds map[string]cluster.Limit `json:"bounds,omitempty"`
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

// The tables that are not those of nouns.
var (
	Tenants = table("tenants", func(t cluster.Tenant) string { return t.ID },
		store.Index[cluster.Tenant]{Name: ByName, Keys: func(t cluster.Tenant) []string { return []string{t.Name} }},
		index(ByTenant, func(t cluster.Tenant) string { return t.ID }))

	Usages = table("usage", func(u UsageRow) string { return u.Tenant })

	Claims = table("claims", func(c Claim) string { return c.Key })

	Batches = table("batches", func(b cluster.Batch) string { return b.ID },
		store.Index[cluster.Batch]{Name: ByTenant, Keys: func(b cluster.Batch) []string { return []string{b.Template.Tenant} }, Weigh: foldedInstances})

	Subnets = table("subnets", func(s cluster.Subnet) string { return s.ID },
		store.Index[cluster.Subnet]{Name: ByTenant, Keys: func(s cluster.Subnet) []string { return []string{s.Tenant} }},
		inFailover)

	OwnRanges = table("ranges", func(r RangeRow) string { return r.Name })

	Nodes = table("nodes", func(n cluster.Node) string { return n.ID },
		store.Index[cluster.Node]{Name: ByName, Keys: func(n cluster.Node) []string { return known(ShortHost(n.Hostname)) }},
		evacuated, readyForCNCIs, faulty, byPresence)

	Pools = table("pools", func(p cluster.Pool) string { return p.ID })

	RevocationLists = table("revocations", func(r RevocationsRow) string { return r.Key })

	Tokens = table("tokens", func(t cluster.Token) string { return t.ID })

	Events = table("events", EventRow.key, eventsByOwner, eventsByTopic) // a query by instance scans: events are bounded, and an index would cost more
)

// migrations are the changes of what released programs have stored (docs/develop/formats.md).
var migrations = []store.Migration{
	// It only adds a table. The number keeps programs away that would leave that out of a backup.
	{Number: 1, Name: "tokens", Apply: func(context.Context, *store.RawTables) error { return nil }},
	// This number also ends running controllers that would lead without an election.
	{Number: 2, Name: "offices", Apply: func(context.Context, *store.RawTables) error { return nil }},
	// It also adds a table, and fields that an older program would drop from rows that it writes.
	{Number: 3, Name: "options", Apply: func(ctx context.Context, stored *store.RawTables) error {
		return errors.Join(raiseBounds(ctx, stored), recoverCertificates(ctx, stored))
	}},
	// It adds the tables of users, their credentials and the audit log.
	{Number: 4, Name: "users", Apply: func(context.Context, *store.RawTables) error { return nil }},
	// It adds requirements.placement and copy_of, which an older program would drop from its rows.
	{Number: 5, Name: "placement", Apply: func(context.Context, *store.RawTables) error { return nil }},
	// It adds the tables of services, jobs and secrets, and fields of instances and workloads.
	{Number: 6, Name: "services", Apply: func(context.Context, *store.RawTables) error { return nil }},
	// It adds registry logins, and fields of services, workloads, volumes, images and secrets.
	{Number: 7, Name: "projects", Apply: func(context.Context, *store.RawTables) error { return nil }},
	// A row of events may hold several, of which an older program would show only the first.
	{Number: 8, Name: "packed events", Apply: func(context.Context, *store.RawTables) error { return nil }},
	// It adds fields of services, instances, workloads, volumes and subnets.
	{Number: 9, Name: "revisions", Apply: keepWaiting},
	// It adds the tables of snapshots, deletions, restores, repositories and backups.
	{Number: 10, Name: "copies", Apply: func(context.Context, *store.RawTables) error { return nil }},
	// It adds the table of projects' sources, and the second factors of users.
	{Number: 11, Name: "sources", Apply: func(context.Context, *store.RawTables) error { return nil }},
	// It adds the tables of the ingress and of security groups, and the routes of services.
	{Number: 12, Name: "ingress", Apply: func(context.Context, *store.RawTables) error { return nil }},
	// It adds the tables of controllers and their settings.
	{Number: 13, Name: "controllers", Apply: func(context.Context, *store.RawTables) error { return nil }},
	// It adds the table of moves, and their fields of instances, volumes, snapshots and nodes.
	{Number: 14, Name: "moves", Apply: func(context.Context, *store.RawTables) error { return nil }},
	// It adds fields of certificates. An older controller would also accept a revoked admin.pem.
	{Number: 15, Name: "issuers", Apply: func(context.Context, *store.RawTables) error { return nil }},
	// It adds the table of deleted backups, and lineages. Older rows derive theirs from their ids.
	{Number: 16, Name: "lineages", Apply: func(context.Context, *store.RawTables) error { return nil }},
	// It adds earlier sources, and options of routes. An older controller would drop a password.
	{Number: 17, Name: "sites", Apply: func(context.Context, *store.RawTables) error { return nil }},
	// It adds the table of channels.
	{Number: 18, Name: "channels", Apply: func(context.Context, *store.RawTables) error { return nil }},
	// It adds the table encryption, and the keys of nodes. An older controller would send them no
	// peers.
	{Number: 19, Name: "mesh", Apply: func(context.Context, *store.RawTables) error { return nil }},
	// It adds ports on the ingress nodes, which an older controller would publish at the CNCI.
	{Number: 20, Name: "ingress ports", Apply: func(context.Context, *store.RawTables) error { return nil }},
	// It adds the tables of a CA's rotation. An older controller could not read a file with several
	// CA keys.
	{Number: 21, Name: "rotation", Apply: func(context.Context, *store.RawTables) error { return nil }},
	// It adds file systems in Ceph, and conversions. An older controller would take a conversion
	// for a move between nodes.
	{Number: 22, Name: "conversions", Apply: func(context.Context, *store.RawTables) error { return nil }},
	// It adds the table of grants, and their uses. An older controller would start containers
	// without their host mounts.
	{Number: 23, Name: "hardware", Apply: func(context.Context, *store.RawTables) error { return nil }},
	// It adds the record of the variables and SSH keys that an instance was created with.
	{Number: 24, Name: "automation", Apply: func(context.Context, *store.RawTables) error { return nil }},
	// It adds the pinned images of revisions, instances and sources, which nodes report for older
	// rows, and grants for relative paths.
	{Number: 25, Name: "pins", Apply: func(context.Context, *store.RawTables) error { return nil }},
	// It adds the table adoptions, and fields of nodes, instances, deletions, runs and
	// certificates. An older controller would delete the data that a restored store is about to
	// adopt.
	{Number: 26, Name: "routine", Apply: func(context.Context, *store.RawTables) error { return nil }},
	// It adds the times of an instance's crashes.
	{Number: 27, Name: "crashes", Apply: func(context.Context, *store.RawTables) error { return nil }},
}

// Schema is what a store for a controller must be opened with.
func Schema() store.Schema { return store.Schema{Migrations: migrations, Tables: slices.Clone(tables)} }

// tables are all that were declared. The list is complete once the package is initialized.
var tables []store.AnyTable

// table declares a table and adds it to the schema. Call it for a package variable.
func table[T any](name string, key func(T) string, indexes ...store.Index[T]) *store.Table[T] {
	t := store.NewTable(name, key, indexes...)
	tables = append(tables, t)
	return t
}

// index finds rows by one value. Rows whose value is empty are left out.
func index[T any](name string, value func(T) string) store.Index[T] {
	return store.Index[T]{Name: name, Keys: func(row T) []string { return known(value(row)) }}
}

func known(key string) []string {
	if key == "" {
		return nil
	}
	return []string{key}
}

// one weighs rows to count them.
func one[T any](T, int64) store.Tally { return store.Tally{Rows: 1} }
