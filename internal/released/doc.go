// Package released tests that what users of the releases (commits 58271d7 and 2aa68c5) rely on is
// still there: commands, flags, completions, exit codes, API routes and fields, and stored data.
// `make check` compares the public Go packages with testdata/packages. `make record-release` adds
// what the present commit offers.
package released
