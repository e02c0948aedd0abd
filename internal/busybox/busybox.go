// Package busybox makes root file systems from busybox, and works around the broken wget applet of
// Debian and its derivatives.
package busybox

import (
	"bytes"
	_ "embed"
)

// Wget is a shell script in the place of the applet wget, which crashes at -T.
//
//go:embed wget
var Wget string

// Mend returns the program with a shell that finds Wget. Debian's takes its own applets before the
// files that PATH leads to, unless it cannot execute itself by the first of these names.
func Mend(program []byte) []byte {
	return bytes.ReplaceAll(program, []byte("/proc/self/exe\x00"), []byte("/no/such/file.\x00"))
}
