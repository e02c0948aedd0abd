package yamlfile

import (
	"cmp"
	"strings"

	"github.com/xrash/smetrics"

	"github.com/ciaocloud/ciao/internal/sorting"
)

// Nearest returns the candidates that look like a misspelling of name, the nearest first, three at
// most.
func Nearest(name string, candidates []string) []string {
	type scored struct {
		name     string
		distance int
	}
	var near []scored
	for _, candidate := range candidates {
		if len(name) > 2*len(candidate)+2 {
			continue // too far by length alone, and costly to compare
		}
		d := distance(strings.ToLower(name), strings.ToLower(candidate))
		if strings.HasPrefix(candidate, name) && name != "" {
			d = min(d, 1)
		}
		if d <= min(max(2, len(name)/3), len(name)/2) {
			near = append(near, scored{candidate, d})
		}
	}
	sorting.SortStable(near, func(a, b scored) int {
		return cmp.Or(cmp.Compare(a.distance, b.distance), cmp.Compare(a.name, b.name))
	})
	var names []string
	for _, s := range near[:min(len(near), 3)] {
		names = append(names, s.name)
	}
	return names
}

// distance is how many letters must be changed, added and left out.
func distance(a, b string) int { return smetrics.WagnerFischer(a, b, 1, 1, 1) }
