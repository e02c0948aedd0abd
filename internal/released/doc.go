// Package released tests that what users of the releases 0.1 to 0.6 rely on still works:
// commands, flags, completions, exit codes, API routes and fields, and stored data. `make check`
// compares the public Go packages with testdata/packages. `make record-release` adds what the
// current commit offers.
package released
