// Package clip shortens text without splitting a character, and keeps the end of an output.
package clip

import "strings"

// Bytes returns text if it has at most limit bytes. Otherwise it returns the valid UTF-8 in its
// first limit bytes, followed by mark.
func Bytes(text string, limit int, mark string) string {
	if len(text) <= limit {
		return text
	}
	return strings.ToValidUTF8(text[:limit], "") + mark
}

// Runes returns text if it has at most limit characters. Otherwise it returns that many, followed
// by an ellipsis.
func Runes(text string, limit int) string {
	if runes := []rune(text); len(runes) > limit {
		return string(runes[:limit]) + "…"
	}
	return text
}
