// Package plan has the use cases that apply a manifest: the PUT of a service or job with its
// workload, and a plan, which tries all requests of a manifest in one transaction and discards it.
// It also starts temporary jobs, which have a workload of their own.
//
// A plan runs the same code as the real requests. So it refuses exactly what they would, as long as
// the cluster does not change in between.
package plan
