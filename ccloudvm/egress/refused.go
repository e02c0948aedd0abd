package egress

import (
	"slices"
	"strings"
	"time"
)

// Refused returns the destinations of the last few requests that were refused or failed after
// start.
func (l *Log) Refused(start time.Time) []string {
	destinations := []string{}
	for _, message := range l.Since(start) {
		if to, _, _ := strings.Cut(message, " "); !slices.Contains(destinations, to) {
			destinations = append(destinations, to)
		}
	}
	return destinations
}
