// Package reconciler drives every instance from its recorded to its desired state.
//
// [Reconciler.Run] is one goroutine. It is woken by the store's watch, by frames and by deadlines,
// puts the reports that arrived together into one transaction, asks the pure function decide what
// each touched instance needs next, and does that:
//
//	Place → scheduler → Placed → node and explanation recorded → Start → node → InstanceState → recorded
//
// Beside the store it remembers which command was sent when, and which CNCI has applied what.
// Losing that costs time, and nothing else.
//
// # What is guaranteed
//
//   - At most one node is ever told to start a given (instance, generation), because the placement
//     is recorded before the start is sent. A refused start goes elsewhere only after the refusing
//     node has confirmed that it holds nothing. An instance that has once been active changes
//     its node only by an evacuation or a move.
//   - The target of a move gets no command for an instance or a volume before it has installed the
//     data, and neither node's copy is a stray while the move lasts.
//   - A node is recorded only where it breaks no group: instances that must be together have one
//     node, those that must be spread have different ones, but for failed ones. What an evacuation
//     finds no other node for goes on running where it is.
//   - No step depends on a message having arrived. Every command is repeated until a report shows
//     its effect, and after a restart everything goes on from the store. A node that does not
//     answer is asked for its inventory first, because a busy node must not be sent everything
//     twice. The scheduler is sent the same request again: asking what became of it would cost as
//     much.
//   - A store that was restored from a backup is behind its nodes. Until it is settled, what only
//     nodes know is stopped and kept, not deleted, and nothing is placed before the nodes have had
//     time to report. That a generation is started on one node only cannot be promised across a
//     restore; a second copy is stopped as soon as its node reports it.
//   - Tenants take turns: a round decides a bounded number of each tenant's instances and volumes.
//   - Only a window of new instances is on its way at a time, so queues stay short under any load.
//   - An external IP is mapped to another instance only when the CNCI that had it has let it go, or
//     is gone itself.
//   - An instance of a service is stopped or deleted only after its CNCI and the ingress have
//     dropped it, or have had Timing.Drain to do so.
package reconciler
