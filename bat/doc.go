// Package bat is the harness of the basic acceptance tests. It tests a live cluster from outside:
// through the ciao command, through the HTTP API, and from instances that it starts there.
//
// A [Test] is a value with a plan and a function, and a [Suite] is a list of tests. The function
// gets a [T], with which it creates temporary tenants, starts instances, waits and fails. Tenant
// networks are checked by probes: instances that run shell checks and report by exit code.
//
// The harness guarantees:
//
//   - A test works in tenants named bat-RUN-…, with images that it uploads to them. A test that
//     touches anything else is marked [Test.Disruptive], and runs only where that is allowed.
//   - What a test creates is deleted when it ends, also after a failure or Ctrl-C.
//   - Every wait has a deadline.
//   - A failure comes with events, instances and, on a singlevm cluster, the daemons' logs.
package bat
