// Package cnci runs CNCIs: network namespaces on a network node, each with an agent that outlives
// the launcher. At most one agent runs for a CNCI, its private key never leaves the node, and an
// agent that ends unasked is restarted. Start reading at lifecycle.go.
package cnci
