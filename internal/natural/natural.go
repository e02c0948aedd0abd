// Package natural orders names as people expect: web-2 before web-10, ignoring case.
package natural

import (
	"bytes"
	"strings"
)

// Key returns a string whose byte order is the natural order of s. Strings that differ only in case
// or in leading zeros have the same key.
func Key(s string) string { return string(appendKey(make([]byte, 0, 96), s)) }

// Compare is strings.Compare for the keys of a and b.
func Compare(a, b string) int {
	return bytes.Compare(appendKey(make([]byte, 0, 96), a), appendKey(make([]byte, 0, 96), b))
}

func appendKey(key []byte, s string) []byte {
	s = strings.ToLower(s)
	for s != "" {
		if s[0] < '0' || s[0] > '9' {
			key, s = append(key, s[0]), s[1:]
			continue
		}
		// A longer number is larger, so its length goes first.
		rest := strings.TrimLeft(s, "0123456789")
		digits := strings.TrimLeft(s[:len(s)-len(rest)], "0")
		key = append(append(key, '0', byte(min(len(digits), 255))), digits...)
		s = rest
	}
	return key
}
