// Package service keeps services at their count, and updates them. It has the use cases ([Put] and
// the others, which work in their caller's transaction), the pure plan, and the loop ([Run]).
//
// All progress is in the store. A service's row lists the numbers that should have an instance.
// Each instance records its revision, and whether it is on trial: updated, but not yet ready for
// long enough. Every step changes these in one transaction, so a new leader continues from them.
//
// The guarantees in docs/use/services.md rest on four rules, and TestModel checks them:
//
//   - A ready instance goes down only in update or shrink, and only if the others make up for it
//     (spares). The reconciler leaves evacuations to the service for that reason, and a move
//     with data waits for its [Turn].
//   - Before it goes down, its successor has its image (pull) and its quota (handOver).
//   - While an update stands still, new instances get the last good revision (revisionOfNew).
//   - An instance that may still run keeps its place (lingers), unless on_lost gives it up.
//
// An update without a stable period ends only after one watch of all its instances (watched).
//
// An instance leaves in three steps: it loses its number, it is retired and stopped, and it is
// deleted. One that is replaced under its own name skips the first.
package service
