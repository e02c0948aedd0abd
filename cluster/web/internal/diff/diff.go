// Package diff compares two texts line by line, for the template "diff".
package diff

import (
	"slices"
	"strings"

	"github.com/aymanbagabas/go-udiff/lcs"
)

const (
	context = 3 // unchanged lines around a change

	// Bounds of what is shown.
	maxLines = 2000
	maxBytes = 256 << 10
)

// Kind says what has happened to a line.
type Kind string

// Kinds of lines.
const (
	Same    Kind = "same"
	Added   Kind = "added"
	Removed Kind = "removed"
)

// Line is a line of either text, without its line feed.
type Line struct {
	Kind   Kind
	Number int // in the new text; in the old one if it was removed
	Text   string
}

// Diff lists the changed lines with their context.
type Diff struct {
	Hunks          [][]Line
	Added, Removed int // in all
	Omitted        int // changed lines that exceed the bounds, and are in no hunk

	lines, bytes int
}

// Empty reports whether the texts have the same lines.
func (d Diff) Empty() bool { return d.Added+d.Removed == 0 }

// Lines compares two texts in linear time: beyond about 100 changed lines, the result is correct
// but may not be the shortest. A missing final line feed is no difference.
func Lines(old, new string) (d Diff) {
	from, to := split(old), split(new)
	changes := lcs.DiffLines(from, to)
	shown := 0 // lines of the new text that have been dealt with
	for k, c := range changes {
		if k == 0 || c.ReplStart-context > shown {
			d.Hunks = append(d.Hunks, nil)
		}
		d.add(Same, to, max(shown, c.ReplStart-context), c.ReplStart)
		d.add(Removed, from, c.Start, c.End)
		d.add(Added, to, c.ReplStart, c.ReplEnd)
		d.Removed, d.Added = d.Removed+c.End-c.Start, d.Added+c.ReplEnd-c.ReplStart
		if shown = min(c.ReplEnd+context, len(to)); k+1 < len(changes) {
			shown = min(shown, changes[k+1].ReplStart)
		}
		d.add(Same, to, c.ReplEnd, shown)
	}
	d.Hunks = slices.DeleteFunc(d.Hunks, func(hunk []Line) bool { return len(hunk) == 0 })
	return d
}

func split(text string) []string {
	if text == "" {
		return nil
	}
	return strings.Split(strings.TrimSuffix(text, "\n"), "\n")
}

// add appends text[start:end] to the last hunk, as far as the bounds allow.
func (d *Diff) add(kind Kind, text []string, start, end int) {
	hunk := &d.Hunks[len(d.Hunks)-1]
	for at := start; at < end; at++ {
		d.lines, d.bytes = d.lines+1, d.bytes+len(text[at])
		if d.lines <= maxLines && d.bytes <= maxBytes {
			*hunk = append(*hunk, Line{kind, at + 1, text[at]})
		} else if kind != Same {
			d.Omitted++
		}
	}
}
