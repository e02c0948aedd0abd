package draft

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/ciaocloud/ciao/cluster/deploy/source"
	"github.com/ciaocloud/ciao/cluster/web/internal/diff"
)

const (
	maxListed = 1000 // lines of a listing, after which it has only those with remarks
	maxNotes  = 100
)

// Remark is a note or a refusal of a check.
type Remark struct {
	source.Remark
	Refusal bool
	Anchor  string // id of its line in a listing, if it has one
	Key     string // of the fields for Missing; only the first remark that misses a file has it
}

// Listing is a file with numbered lines.
type Listing struct {
	Name    string
	Lines   []Line
	Omitted int // lines
}

// Line is a line of a listing.
type Line struct {
	Number  int
	Text    string
	Anchor  string // set if it has remarks
	Refused bool
	Remarks []Remark
}

// List returns the main file and each other shown file that has remarks, with the remarks at their
// lines. It also returns all remarks.
func (d Draft) List(refusals, notes []source.Remark) (listings []Listing, refused, noted []Remark) {
	if more := len(notes) - maxNotes; more > 0 {
		notes = append(notes[:maxNotes:maxNotes], source.Remark{Text: "and " + strconv.Itoa(more) + " more"})
	}
	var all []Remark
	missing := map[string]bool{"": true}
	for n, r := range slices.Concat(refusals, notes) {
		remark := Remark{Remark: r, Refusal: n < len(refusals)}
		if !missing[r.Missing] {
			missing[r.Missing], remark.Key = true, Key(r.Missing)
		}
		all = append(all, remark)
	}
	for n, f := range d.Source.Files {
		text := d.shown[f.Name]
		if text != "" && (n == 0 || slices.ContainsFunc(all, func(r Remark) bool { return r.File == f.Name && r.Line > 0 })) {
			listings = append(listings, list(f.Name, text, "line-"+strconv.Itoa(len(listings))+"-", all))
		}
	}
	return listings, all[:len(refusals)], all[len(refusals):]
}

// list sets the anchors of the remarks that it places.
func list(name, text, prefix string, remarks []Remark) Listing {
	lines, placed := strings.Split(strings.TrimSuffix(text, "\n"), "\n"), map[int][]Remark{}
	for n, r := range remarks {
		if r.File == name && r.Line > 0 {
			at := min(r.Line, len(lines))
			remarks[n].Anchor = prefix + strconv.Itoa(at)
			placed[at] = append(placed[at], remarks[n])
		}
	}
	l := Listing{Name: name}
	for n, text := range lines {
		switch here := placed[n+1]; {
		case here != nil:
			l.Lines = append(l.Lines, Line{n + 1, text, here[0].Anchor, here[0].Refusal, here})
		case n < maxListed:
			l.Lines = append(l.Lines, Line{Number: n + 1, Text: text})
		default:
			l.Omitted++
		}
	}
	return l
}

// Change is a difference between two sources.
type Change struct {
	Name   string
	Result string // added, changed or removed
	Diff   diff.Diff
}

// Compare lists the differences between two sources that have no values of secrets. Only the first
// few have their lines.
func Compare(old, new source.Source) (changes []Change) {
	add := func(name, result string, from, to source.File) {
		change := Change{Name: name, Result: result}
		before, wasText := Text(from)
		if after, isText := Text(to); wasText && isText && len(changes) < maxTexts {
			change.Diff = diff.Lines(before, after)
		}
		changes = append(changes, change)
	}
	for _, f := range new.Files {
		if before, existed := find(old, f.Name); !existed {
			add(f.Name, "added", before, f)
		} else if !has(old, f) {
			add(f.Name, "changed", before, f)
		}
	}
	for _, f := range old.Files {
		if index(new, f.Name) < 0 {
			add(f.Name, "removed", f, source.File{})
		}
	}
	if before, after := settings(old), settings(new); before != after {
		changes = append(changes, Change{"Profiles and variables", "changed", diff.Lines(before, after)})
	}
	return changes
}

func settings(s source.Source) (text string) {
	for _, profile := range slices.Sorted(slices.Values(s.Profiles)) {
		text += "profile " + profile + "\n"
	}
	for _, name := range slices.Sorted(maps.Keys(s.Variables)) {
		text += name + "=" + s.Variables[name] + "\n"
	}
	return text
}
