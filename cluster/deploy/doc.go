// Package deploy makes a tenant's resources match a manifest. It is the engine of `ciao apply`, and
// uses only the HTTP API.
//
// [NewPlan] runs every check and changes nothing. [Plan.Apply] then fails only if the cluster has
// changed or cannot be reached, and a new plan continues where it stopped. The package prints
// nothing: it reports progress to an [Observer]. The rules that protect data are the controller's.
package deploy
