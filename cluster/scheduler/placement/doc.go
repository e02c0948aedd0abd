// Package placement decides which node takes an instance. A node gets one only if it is connected
// and ready, if its inventory is complete, and if the instance fits with everything that is
// reported or reserved there; no node gets two instances of a group that spreads. Start reading at
// [Cluster.Place], filters.go and policies.go.
//
// The package has no clock, no lock and no I/O, and a Cluster is not safe for concurrent use.
package placement
