// Package spelling suggests the names that a user may have meant.
package spelling

import (
	"slices"
	"strings"

	"github.com/xrash/smetrics"
)

// Bounds of what counts as misspelt.
const (
	maxDistance = 3 // letters changed, added and left out
	maxNear     = 3
)

// Nearest returns the names that look most like what was meant by word, three at most; none if word
// is one of them.
func Nearest(word string, names []string) []string {
	if word == "" || slices.Contains(names, word) {
		return nil
	}
	word = strings.ToLower(word)
	near := []string{}
	for distance := 1; len(near) == 0 && distance <= min(maxDistance, max(1, len(word)/2)); distance++ {
		for _, name := range names {
			lower := strings.ToLower(name)
			similar := strings.HasPrefix(lower, word) || smetrics.WagnerFischer(word, lower, 1, 1, 1) <= distance
			if similar && len(near) < maxNear && !slices.Contains(near, name) {
				near = append(near, name)
			}
		}
	}
	return near
}
