// Package composetest has the differential test of `ciao compose`. It runs the same files,
// commands and edits under Docker Compose and under ciao, and compares the results after each step.
package composetest
