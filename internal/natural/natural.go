// Package natural orders names as people expect: web-2 before web-10, ignoring case.
package natural

import "strings"

// Key returns a string whose byte order is the natural order of s. Strings that differ only in case
// or in leading zeros have the same key.
func Key(s string) string {
	s = strings.ToLower(s)
	key := make([]byte, 0, len(s)+4)
	for s != "" {
		rest := strings.TrimLeft(s, "0123456789")
		if len(rest) == len(s) {
			key, s = append(key, s[0]), s[1:]
			continue
		}
		// A longer number is larger, so its length goes first.
		digits := strings.TrimLeft(s[:len(s)-len(rest)], "0")
		key = append(append(key, '0', byte(min(len(digits), 255))), digits...)
		s = rest
	}
	return string(key)
}

// Compare is strings.Compare for the keys of a and b.
func Compare(a, b string) int { return strings.Compare(Key(a), Key(b)) }
