// Package e2e tests whole clusters that singlevm sets up, with the programs that `make build` made.
// The folders below it hold the harness (machinetest) and the larger scenarios.
package e2e
