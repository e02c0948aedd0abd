// Package tree tests the repository itself: its import rules, its formatting, and that generated
// text in docs/ is current. tools.mod pins the programs that `make check` runs.
package tree
