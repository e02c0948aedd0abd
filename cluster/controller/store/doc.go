// Package store keeps the state of a cluster in typed tables that are read in snapshots, changed in
// transactions and watched. A transaction is all or nothing, two transactions that touch the same
// row happen one after the other, and what Update has returned survives whatever the backend
// survives. Start reading at [Store] and [Table].
//
// # Protect sets of rows
//
// A transaction protects single rows: those that it writes, or reads with Get. All, By and
// Len see a consistent snapshot, but another transaction may add a row to the set before the
// commit. So an invariant over a set ("at most five per tenant", "no address twice") needs a common
// row: read and write the tenant's usage, or Create a row whose key is the name or address.
//
// # Example
//
//	var Tenants = store.NewTable("tenants", func(t Tenant) string { return t.ID },
//		store.Index[Tenant]{Name: "name", Keys: func(t Tenant) []string { return []string{t.Name} }})
//
//	_, err := db.Update(ctx, func(tx store.Tx) error { return Tenants.Create(tx, tenant) })
//	err = db.View(ctx, func(r store.Reader) error { tenant, err = Tenants.Get(r, id); return err })
//
//	for commit := range db.Watch(ctx, store.WatchOptions{}) {
//		if commit.Resync { /* read everything in a View */ continue }
//		for c := range Tenants.Changes(commit) { … }
//	}
package store
