// Package service keeps services at their count, and updates them. It has the use cases ([Put] and
// the others, which work in their caller's transaction), the pure plan, and the loop ([Run]).
//
// All progress is in the store. A service's row lists the numbers that should have an instance.
// Each instance records its revision, and whether it is on trial: updated, but not yet through the
// gate. Every step changes these in one transaction, so a new leader continues from the rows.
//
// An instance leaves in three steps: it loses its number, it is retired and stopped, and it is
// deleted. One that is replaced under its own name skips the first.
package service
