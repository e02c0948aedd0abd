package diff

import (
	"slices"
	"strings"

	"github.com/aymanbagabas/go-udiff/lcs"

	"github.com/ciaocloud/ciao/internal/sorting"
)

// Merge applies the changes of two edits to their common base. It fails if they change the same or
// adjacent lines in different ways.
func Merge(base, mine, theirs string) (merged string, ok bool) {
	type change struct {
		start, end int // lines of the base
		text       string
	}
	var changes []change
	from := slices.Collect(strings.Lines(base))
	for _, edit := range []string{mine, theirs} {
		to := slices.Collect(strings.Lines(edit))
		for _, c := range lcs.DiffLines(from, to) {
			changes = append(changes, change{c.Start, c.End, strings.Join(to[c.ReplStart:c.ReplEnd], "")})
		}
	}
	sorting.Sort(changes, func(a, b change) int { return a.start - b.start })
	var out strings.Builder
	done := 0
	for n, c := range slices.Compact(changes) {
		if n > 0 && c.start <= done {
			return "", false
		}
		out.WriteString(strings.Join(from[done:c.start], "") + c.text)
		done = c.end
	}
	return out.String() + strings.Join(from[done:], ""), true
}
