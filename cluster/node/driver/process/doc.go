// Package process runs plain processes, each with its own user, control group, root directory and
// place in its tenant's network. At most one process runs for an instance, and one that is not
// privileged gains no privileges and sees nothing of other instances or of the node's secrets.
// Start reading at lifecycle.go; docs/use/processes.md describes the boundary in full.
package process
