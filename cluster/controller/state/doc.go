// Package state defines the tables of a cluster, and the functions that change their rows inside a
// transaction.
//
// The use cases, the reconciler and the control loops build on it. They coordinate through its
// tables: one commits a change, and the others see it. What tenants own is declared as a [Noun],
// and [Admit] creates their instances.
//
// The store finds conflicts by key only. A name, an address or a quota depends on rows of other
// keys, so every transaction that adds or removes an instance of a tenant writes the tenant's usage
// row (UsageRow): of two such transactions at once, one is repeated. A name or number that must be
// unique has a row of its own (Claim).
package state
