// Package usecase implements the use cases of a cluster: it validates requests, stores the
// desired state, and answers queries.
//
// A use case writes into the store in one transaction, with its reservations of quota, names and
// addresses, and returns. Package reconciler carries out what the store says is wanted; the two
// know of each other only what package state has in its tables. So use cases work while nothing
// reconciles, and on any controller of a cluster.
//
// A create of many instances is one cluster.Batch. The reconciler unfolds it in transactions within
// the store's limits, and whoever lists instances sees all of them from the first moment.
//
// Logs, commands and consoles are streams (package stream) beside the store: OpenLogs and OpenExec
// tell the instance's node to join, which it does by JoinStream within a deadline. They end with
// the controller that opened them.
//
// # What is guaranteed
//
//   - A create of N instances happens whole or not at all; after a refusal nothing remains.
//   - The sum of a tenant's instances, stored or still in a batch, is its usage row, in every
//     committed state.
//   - An address, a name and a share of the quota are given back in the transaction that removes
//     the instance, which happens only when no node holds it any more.
//   - Things of another tenant do not exist: they are answered with cluster.ErrNotFound.
package usecase
